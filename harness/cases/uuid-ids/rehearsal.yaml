# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: uuid-ids

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }

prepare:
  - command: [python3, app.py, migrate]
    environment: { DATABASE_URL: "${database.url}" }

settings:
  variant: { default: fixed, doc: Either broken or fixed. }

processes:
  worker:
    command: [python3, app.py, worker]
    consumes: queue/jobs
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      VARIANT: ${setting.variant}
    ready_within: 60s

messages:
  submit: { queue: queue/jobs, body: { id: "${message.uuid}" } }
  correlate:
    queue: [{ body: $.id }]
    database: any-bind

stages:
  inserted: { process: worker, after: { dependency: database, transaction: insert into parcels } }

totals:
  packed:
    observed: { add: [inserted] }
    reported: { dependency: database, query: select count(*) from parcels }

terminal:
  packed: { stage: inserted }

limits: { step: 90s, scenario: 3m, idle: 30s }
