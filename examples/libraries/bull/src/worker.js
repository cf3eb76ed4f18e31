import { orders } from "./queue.js";
import { shipOrder } from "./shipping.js";

orders.on("failed", (job, error) => console.error(`job ${job?.id} failed:`, error));
orders.process("ship-order", (job) => shipOrder(job.data.reference));

process.once("SIGTERM", async () => {
  await orders.close();
  process.exit();
});
