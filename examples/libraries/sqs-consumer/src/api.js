import express from "express";
import { SendMessageCommand } from "@aws-sdk/client-sqs";
import { pool } from "./database.js";
import { queueUrl, sqs } from "./queue.js";

const app = express();
app.use(express.json());

// Express answers 500 if the handler throws, and the client then repeats the request.
app.post("/orders", async (request, response) => {
  const { reference } = request.body;
  await pool.query("insert into orders (reference) values ($1) on conflict do nothing", [reference]);
  await sqs.send(new SendMessageCommand({ QueueUrl: queueUrl, MessageBody: JSON.stringify({ reference }) }));
  response.sendStatus(202);
});

app.listen(3000);
