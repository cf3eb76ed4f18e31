import { Consumer } from "sqs-consumer";
import { queueUrl, sqs } from "./queue.js";
import { shipOrder } from "./shipping.js";

async function handleMessage(message) {
  await shipOrder(JSON.parse(message.Body).reference);
  // The consumer deletes a message only if the handler returns it.
  return message;
}

const consumer = Consumer.create({ sqs, queueUrl, handleMessage });
consumer.on("error", console.error);
consumer.on("processing_error", console.error);
consumer.start();

// An interrupted job runs again after the visibility timeout, so SIGTERM needs no handler.
