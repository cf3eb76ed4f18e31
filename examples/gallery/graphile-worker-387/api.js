const express = require("express");
const { Pool } = require("pg");

const pool = new Pool({ connectionString: process.env.DATABASE_URL });
pool.on("error", console.error);

const app = express();
app.post("/orders", express.json(), async (request, response) => {
  await pool.query("select graphile_worker.add_job('charge', $1::json)", [request.body]);
  response.sendStatus(202);
});
app.listen(3000);
