import { SQSClient } from "@aws-sdk/client-sqs";

export const sqs = new SQSClient({ region: "us-east-1" });
export const queueUrl = "https://sqs.us-east-1.amazonaws.com/123456789012/ship-order";
