import type { SandboxedJob } from "bullmq";
import type { Order } from "../queue.js";
import { shipOrder } from "../shipping.js";

export default async function processOrder(job: SandboxedJob<Order>) {
  await shipOrder(job.data.reference);
}
