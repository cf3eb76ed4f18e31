import express from "express";
import { PgBoss } from "pg-boss";
import { connectionString, inTransaction } from "./database.js";

// Maintenance and schedules are left to the workers.
const boss = new PgBoss({ connectionString, migrate: false, supervise: false, schedule: false });
boss.on("error", console.error);
await boss.start();

const app = express();
app.use(express.json());

// Express answers 500 if the handler throws, and the client then repeats the request.
app.post("/orders", async (request, response) => {
  const { reference } = request.body;
  await inTransaction(async (client) => {
    await client.query("insert into orders (reference) values ($1) on conflict do nothing", [reference]);
    const db = { executeSql: (text, values) => client.query(text, values) };
    await boss.send("ship-order", { reference }, { db });
  });
  response.sendStatus(202);
});

app.listen(3000);
