// The only consumer of a Redis list. It repeats a request with the same idempotency key.
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "@redis/client";

const { REDIS_URL, PARTNER, LIMIT } = process.env;
const redis = await createClient({ url: REDIS_URL, RESP: 2 }).connect();

async function charge(id) {
  const request = { method: "POST", headers: { "Idempotency-Key": id }, body: JSON.stringify({ id }) };
  const send = () => fetch(`${PARTNER}/charges`, request).then((reply) => reply.ok, () => false);
  while (!(await send())) await sleep(5000);
}

async function handle(body) {
  const { id } = JSON.parse(body);
  if ((await redis.incr(`attempts:${id}`)) > Number(LIMIT)) {
    await redis.set(`quarantine:${id}`, body);
  } else {
    await charge(id);
    await redis.set(`result:${id}`, "charged");
  }
}

const commands = {
  async work() {
    await redis.lMove("doing", "jobs", "RIGHT", "LEFT");
    for (;;) {
      const body = await redis.blMove("jobs", "doing", "LEFT", "RIGHT", 1);
      if (!body) continue;
      await handle(body);
      await redis.lRem("doing", 1, body);
    }
  },
  async list() {
    console.log((await redis.keys("quarantine:*")).join("\n"));
  },
  async replay(id) {
    const body = await redis.get(`quarantine:${id}`);
    await redis.del(`attempts:${id}`);
    await redis.del(`quarantine:${id}`);
    await redis.rPush("jobs", body);
  },
};

await commands[process.argv[2]](process.argv[3]);
await redis.close();
