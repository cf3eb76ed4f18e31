const http = require("node:http");
const { Queue, Worker } = require("bullmq");

// Braces keep a queue's keys in one slot of a Redis cluster.
const name = "{greetings}";
const options = { connection: { host: "localhost", port: 6379 }, prefix: process.env.PREFIX };
const queue = new Queue(name, options);

new Worker(name, async (job) => {
  await (await queue.client).hset("greeted", job.data.path, "yes");
}, options).on("error", console.error);

http.createServer((request, response) => {
  queue.add("greet", { path: request.url }, { attempts: 3 })
    .catch(() => { response.statusCode = 503; })
    .then(() => response.end());
}).listen(3000);
