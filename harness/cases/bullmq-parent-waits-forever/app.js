const { FlowProducer, Worker } = require("bullmq");

const connection = { host: "localhost", port: 6379 };

async function handle(job) {
  const response = await fetch(`https://partner.example.com/${job.name}`, {
    method: "POST",
    headers: { "Idempotency-Key": `${job.name}-${job.data.id}` },
    body: job.data.id,
  });
  if (!response.ok) throw new Error(`status ${response.status}`);
}

if (process.argv[2] === "api") {
  const express = require("express");
  const flows = new FlowProducer({ connection });
  express().use(express.json()).post("/orders", async (request, response) => {
    const job = { queueName: "orders", data: request.body };
    const opts = { attempts: 2, failParentOnFailure: process.env.VARIANT === "fixed" };
    await flows.add({ ...job, name: "ship", children: [{ ...job, name: "charge", opts }] });
    response.sendStatus(202);
  }).listen(3000);
} else {
  new Worker("orders", handle, { connection }).on("error", console.error);
}
