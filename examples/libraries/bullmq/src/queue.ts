export interface Order {
  reference: string;
}

export const connection = { host: "localhost", port: 6379 };

// BullMQ does not retry a failed job by default.
export const retries = { attempts: 10, backoff: { type: "exponential", delay: 1000 } };
