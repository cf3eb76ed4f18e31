version: 1
name: rdkafka
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  broker:
    protocol: kafka
    provide: embedded
    queues: { payments: { group: billing } }
processes:
  worker:
    command: [target/debug/worker, fixed]
    consumes: broker/payments
    environment: { KAFKA: "${broker.host}:${broker.port}", DATABASE_URL: "${database.url}" }
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}", amount: 10 } }
