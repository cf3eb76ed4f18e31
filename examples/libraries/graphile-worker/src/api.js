import express from "express";
import { inTransaction } from "./database.js";

const app = express();
app.use(express.json());

// Express answers 500 if the handler throws, and the client then repeats the request.
app.post("/orders", async (request, response) => {
  const { reference } = request.body;
  await inTransaction(async (client) => {
    await client.query("insert into orders (reference) values ($1) on conflict do nothing", [reference]);
    // With the default of 25 attempts, a job takes days to fail for good.
    await client.query("select graphile_worker.add_job('ship-order', $1::json, max_attempts => 7)", [{ reference }]);
  });
  response.sendStatus(202);
});

app.listen(3000);
