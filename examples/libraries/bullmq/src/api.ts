import express from "express";
import { Queue } from "bullmq";
import { pool } from "./database.js";
import { connection, retries, type Order } from "./queue.js";

const orders = new Queue<Order>("orders", { connection, defaultJobOptions: retries });
orders.on("error", console.error);

const app = express();
app.use(express.json());

// Express answers 500 if the handler throws, and the client then repeats the request.
app.post("/orders", async (request, response) => {
  const { reference } = request.body;
  await pool.query("insert into orders (reference) values ($1) on conflict do nothing", [reference]);
  await orders.add("ship-order", { reference });
  response.sendStatus(202);
});

app.listen(3000);
