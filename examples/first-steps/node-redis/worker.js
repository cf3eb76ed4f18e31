// Adds up the sales in a Redis stream.
const { randomUUID } = require("node:crypto");
const { createClient } = require("redis");

const [STREAM, GROUP, CONSUMER] = ["sales", "totals", randomUUID()];
const CLAIM_AFTER_MS = 30_000;
const redis = createClient({ url: process.env.REDIS_URL });

async function nextEntry() {
  if (!process.env.BROKEN) {
    const abandoned = await redis.xAutoClaim(STREAM, GROUP, CONSUMER, CLAIM_AFTER_MS, "0", { COUNT: 1 });
    if (abandoned.messages.length > 0) return abandoned.messages[0];
  }
  const streams = await redis.xReadGroup(GROUP, CONSUMER, { key: STREAM, id: ">" }, { COUNT: 1, BLOCK: 500 });
  return streams?.[0].messages[0];
}

async function main() {
  await redis.connect();
  await redis.xGroupCreate(STREAM, GROUP, "0", { MKSTREAM: true }).catch((error) => {
    if (!error.message.startsWith("BUSYGROUP")) throw error;
  });
  for (;;) {
    const entry = await nextEntry();
    if (!entry) continue;
    const sale = JSON.parse(entry.message.body);
    // One transaction, so that a crash cannot come between the update and the acknowledgement.
    await redis.multi().hIncrBy("revenue", sale.product, sale.amount).xAck(STREAM, GROUP, entry.id).exec();
  }
}

main();
