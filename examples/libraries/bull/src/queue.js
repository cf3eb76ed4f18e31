import Queue from "bull";

export const orders = new Queue("orders", "redis://localhost:6379", {
  // Bull does not retry a failed job by default.
  defaultJobOptions: { attempts: 10, backoff: { type: "exponential", delay: 1000 } },
});
orders.on("error", console.error);
