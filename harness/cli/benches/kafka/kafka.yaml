version: 1
name: kafka
prepare: [{ command: [psql, "${database.url}", -c, "create table payments (id text primary key)"] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  broker: { protocol: kafka, provide: embedded, queues: { payments: { group: billing } } }
processes:
  worker:
    command: [python3, worker.py, kafka, "${broker.host}:${broker.port}", "${database.url}"]
    consumes: broker/payments
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}" } }
