import { Worker } from "bullmq";
import { connection, type Order } from "./queue.js";
import { shipOrder } from "./shipping.js";

// A crash stalls every job in flight, and the second stall fails a job.
const concurrency = process.env.BROKEN === "1" ? 5 : 1;
const worker = new Worker<Order>("orders", (job) => shipOrder(job.data.reference), { connection, concurrency });
worker.on("error", console.error);
worker.on("failed", (job, error) => console.error(`job ${job?.id} failed:`, error));

process.once("SIGTERM", async () => {
  await worker.close();
  process.exit();
});
