const { Worker } = require("bullmq");

// BullMQ runs this file in a child process, and reuses the child for later jobs.
const processor = require.resolve("./charge");
const worker = new Worker("orders", processor, { connection: { host: "localhost", port: 6379 } });
worker.on("error", console.error);
