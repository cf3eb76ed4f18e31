const { Queue, Worker } = require("bullmq");
const express = require("express");
const { Pool } = require("pg");

const connection = { host: "localhost", port: 6379 };
const database = new Pool({ user: "shop" });

async function credit({ data }) {
  const { rows } = await database.query("select balance from accounts where id = $1", [data.id]);
  await database.query("update accounts set balance = $2 where id = $1", [data.id, rows[0].balance + 10]);
}

if (process.argv[2] === "api") {
  const queue = new Queue("credits", { connection });
  const app = express();
  app.post("/accounts", async (request, response) => {
    response.json((await database.query("insert into accounts default values returning id")).rows[0].id);
  });
  app.post("/accounts/:id/credits", async (request, response) => {
    await queue.add("credit", { id: request.params.id });
    response.sendStatus(202);
  });
  app.listen(3000);
} else {
  new Worker("credits", credit, { connection }).on("error", console.error);
}
