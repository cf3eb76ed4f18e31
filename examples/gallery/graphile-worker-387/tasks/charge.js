module.exports = async function charge(order) {
  const response = await fetch("http://payments.example.com/charges", {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": order.reference },
    body: JSON.stringify(order),
    signal: AbortSignal.timeout(10_000),
  });
  if (!response.ok) throw new Error(`the charge failed with status ${response.status}`);
};
