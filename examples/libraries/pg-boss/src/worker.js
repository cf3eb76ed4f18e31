import { PgBoss } from "pg-boss";
import { connectionString } from "./database.js";
import { shipOrder } from "./shipping.js";

const boss = new PgBoss({ connectionString, migrate: false });
boss.on("error", console.error);
await boss.start();
await boss.work("ship-order", ([job]) => shipOrder(job.data.reference));

process.once("SIGTERM", async () => {
  await boss.stop();
  process.exit();
});
