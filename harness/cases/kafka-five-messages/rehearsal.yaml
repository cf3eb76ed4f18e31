version: 1
name: five-messages
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  broker:
    protocol: kafka
    provide: embedded
    queues: { payments: { group: billing } }
processes:
  worker:
    command: [python3, worker.py]
    consumes: broker/payments
    environment: { KAFKA: "${broker.host}:${broker.port}", DATABASE_URL: "${database.url}" }
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}", amount: 10 } }
stages:
  started: { process: worker, after: { dependency: database, transaction: insert into attempts } }
  completed: { process: worker, after: { dependency: database, transaction: insert into payments } }
  quarantined: { process: worker, after: { dependency: database, transaction: insert into quarantine } }
totals:
  attempts started:
    observed: { add: [started] }
    reported: { dependency: database, query: select count(*) from attempts }
  completed: { observed: { add: [completed], distinct: true } }
  quarantined: { observed: { add: [quarantined], distinct: true } }
terminal:
  completed: { stage: completed }
  quarantined: { stage: quarantined }
