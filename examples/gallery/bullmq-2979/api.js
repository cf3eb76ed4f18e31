const express = require("express");
const { Queue } = require("bullmq");

const orders = new Queue("orders", { connection: { host: "localhost", port: 6379 } });

const app = express();
app.post("/orders", express.json(), async (request, response) => {
  await orders.add("charge", request.body, { attempts: 3 });
  response.sendStatus(202);
});
app.listen(3000);
