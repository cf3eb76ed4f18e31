import { Worker } from "bullmq";
import { connection, type Order } from "./queue.js";
import { shipOrder } from "./shipping.js";

const worker = new Worker<Order>("orders", (job) => shipOrder(job.data.reference), { connection, concurrency: 5 });
worker.on("error", console.error);
worker.on("failed", (job, error) => console.error(`job ${job?.id} failed:`, error));

process.once("SIGTERM", async () => {
  await worker.close();
  process.exit();
});
