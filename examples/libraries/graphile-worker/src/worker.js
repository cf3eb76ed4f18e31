import { run } from "graphile-worker";
import { pool } from "./database.js";
import { shipOrder } from "./shipping.js";

const runner = await run({
  pgPool: pool,
  taskList: { "ship-order": ({ reference }) => shipOrder(reference) },
});
await runner.promise;
