import { randomUUID } from "node:crypto";
import { inTransaction } from "./database.js";

const isBroken = process.env.BROKEN === "1";

export async function shipOrder(reference) {
  await charge(reference);
  await inTransaction(async (client) => {
    const { rowCount } = await client.query(
      "update orders set is_shipped = true where reference = $1 and not is_shipped",
      [reference],
    );
    if (rowCount === 1) await decrementStock(client);
  });
}

async function charge(reference) {
  // Bug: with a new key for each attempt, a retry charges the customer again.
  const key = isBroken ? randomUUID() : reference;
  const response = await fetch("http://payments.example.com/charges", {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": key },
    body: JSON.stringify({ reference }),
    signal: AbortSignal.timeout(10_000),
  });
  const reply = await response.text();
  if (!response.ok) throw new Error(`the charge failed with status ${response.status}: ${reply}`);
}

async function decrementStock(client) {
  if (isBroken) {
    // Bug: another job can change the stock between the read and the write.
    const { rows } = await client.query("select copies from stock where product = 'book'");
    await client.query("update stock set copies = $1 where product = 'book'", [rows[0].copies - 1]);
  } else {
    await client.query("update stock set copies = copies - 1 where product = 'book'");
  }
}
