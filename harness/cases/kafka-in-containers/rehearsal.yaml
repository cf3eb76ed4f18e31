version: 1
name: container
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  broker:
    protocol: kafka
    provide: container
    image: rehearsal/kafka-test:1
    queues: { payments: { group: billing } }
processes:
  worker:
    command: [python3, worker.py, late]
    consumes: broker/payments
    environment: { KAFKA: "${broker.host}:${broker.port}", DATABASE_URL: "${database.url}" }
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}", amount: 10 } }
limits: { observe: 2s }
stages:
  completed: { process: worker, after: { dependency: database, transaction: insert into payments } }
totals:
  completed:
    observed: { add: [completed], distinct: true }
    reported: { dependency: database, query: select count(*) from payments }
terminal:
  completed: { stage: completed }
