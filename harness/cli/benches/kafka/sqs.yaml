version: 1
name: sqs
prepare: [{ command: [psql, "${database.url}", -c, "create table payments (id text primary key)"] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  broker: { protocol: sqs, provide: embedded, queues: { payments: {} } }
processes:
  worker:
    command: [python3, worker.py, sqs, "${broker.payments.url}", "${database.url}"]
    consumes: broker/payments
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}" } }
