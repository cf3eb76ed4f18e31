import express from "express";
import { pool } from "./database.js";
import { orders } from "./queue.js";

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
