import pg from "pg";

const connectionString = "postgres://shop:shop@localhost:5432/shop";
export const pool = new pg.Pool({ connectionString });

// Without these listeners, a broken connection ends the process.
pool.on("error", console.error);
pool.on("connect", (client) => client.on("error", console.error));

export async function inTransaction(work: (client: pg.PoolClient) => Promise<void>) {
  const client = await pool.connect();
  try {
    await client.query("begin");
    await work(client);
    await client.query("commit");
  } catch (error) {
    // The connection may be broken. Closing it also rolls the transaction back.
    client.release(true);
    throw error;
  }
  client.release();
}
