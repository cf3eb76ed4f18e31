import { PgBoss } from "pg-boss";
import { connectionString, pool } from "./database.js";

await pool.query(`
  create table orders (reference text primary key, is_shipped boolean not null default false);
  create table stock (product text primary key, copies integer);
  insert into stock values ('book', 100);
`);
await pool.end();

const boss = new PgBoss({ connectionString, supervise: false, schedule: false });
await boss.start();
// By default, a job gets two retries without a delay.
await boss.createQueue("ship-order", { retryLimit: 3, retryDelay: 120 });
await boss.stop({ graceful: false });
