import { fileURLToPath } from "node:url";
import { Queue, Worker, type Job } from "bullmq";
import { pool } from "../database.js";
import { connection } from "../queue.js";

async function requestReview(reference: string) {
  const response = await fetch("http://reviews.example.com/invitations", {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": reference },
    body: JSON.stringify({ reference }),
    signal: AbortSignal.timeout(10_000),
  });
  const reply = await response.text();
  if (!response.ok) throw new Error(`the invitation failed with status ${response.status}: ${reply}`);
}

async function checkStock() {
  const { rows } = await pool.query("select product from stock where copies < 10");
  for (const { product } of rows) console.warn(`${product} is almost sold out`);
}

async function processChore(job: Job) {
  switch (job.name) {
    case "request-review":
      return requestReview(job.data.reference);
    case "check-stock":
      return checkStock();
    default:
      throw new Error(`unknown job ${job.name}`);
  }
}

const chores = new Queue("chores", { connection });
chores.on("error", console.error);
await chores.upsertJobScheduler("check-stock", { every: 5 * 60_000 });

const workers = [
  // BullMQ runs a processor in a child process if it gets a file instead of a function.
  new Worker("orders", fileURLToPath(new URL("sandbox.ts", import.meta.url)), { connection }),
  new Worker("chores", processChore, { connection }),
];
for (const worker of workers) {
  worker.on("error", console.error);
  worker.on("failed", (job, error) => console.error(`job ${job?.id} failed:`, error));
}

process.once("SIGTERM", async () => {
  await Promise.all(workers.map((worker) => worker.close()));
  process.exit();
});
