import express from "express";
import { FlowProducer } from "bullmq";
import { pool } from "../database.js";
import { connection, retries } from "../queue.js";

const flows = new FlowProducer({ connection });
flows.on("error", console.error);

const app = express();
app.use(express.json());

// Express answers 500 if the handler throws, and the client then repeats the request.
app.post("/orders", async (request, response) => {
  const { reference } = request.body;
  await pool.query("insert into orders (reference) values ($1) on conflict do nothing", [reference]);
  // The child runs first. The parent's delay starts when the child has finished.
  await flows.add({
    name: "request-review",
    queueName: "chores",
    data: { reference },
    opts: { ...retries, delay: 2 * 60_000 },
    children: [
      {
        name: "ship-order",
        queueName: "orders",
        data: { reference },
        // By default, the parent of a failed job waits forever.
        opts: { ...retries, priority: 1, failParentOnFailure: true },
      },
    ],
  });
  response.sendStatus(202);
});

app.listen(3000);
