module.exports = async function charge(job) {
  const response = await fetch("http://payments.example.com/charges", {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": job.data.reference },
    body: JSON.stringify(job.data),
    signal: AbortSignal.timeout(10_000),
  });
  if (!response.ok) throw new Error(`the charge failed with status ${response.status}`);
};
