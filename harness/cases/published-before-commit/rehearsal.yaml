# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: published-before-commit

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: { attributes: { VisibilityTimeout: 2 } } } }
  service:
    protocol: http
    provide: stub
    routes:
      - { on: POST /charges, write: true, job: { body: $.job }, reply: { status: 201 } }

prepare:
  - command: [python3, app.py, migrate]
    environment: { DATABASE_URL: "${database.url}" }

settings:
  variant: { default: fixed, doc: Either broken or fixed. }

processes:
  api:
    command: [python3, app.py, api]
    environment:
      DATABASE_URL: ${database.url}
      PORT: ${port}
      VARIANT: ${setting.variant}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
    listens: true
    ready: { http: /healthz }
    ready_within: 60s
  worker:
    command: [python3, app.py, worker]
    consumes: queue/jobs
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      SERVICE_URL: ${service.url}
      CHECKPOINT_URL: ${checkpoint.url}
      VARIANT: ${setting.variant}
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s

messages:
  submit:
    process: api
    request: POST /jobs
    headers: { X-Key: "${message.key}" }
    body: { name: "${message.name}" }
    job: { body: $.id }
  correlate:
    queue: [{ body: $.name }]
    database: any-bind
    service: [{ body: $.job }]
  kinds:
    plain: { content: content.txt, type: text/plain }

stages:

  recording: { process: api, before: { dependency: database, transaction: insert into jobs } }
  looked-up: { process: worker, after: { dependency: database, statement: select name from jobs } }
  committed: { process: worker, after: { dependency: database, transaction: insert into results } }
  deleted: { process: worker, after: { dependency: queue, action: DeleteMessage } }

totals:

  completed:
    observed: { add: [committed], distinct: true }
    reported: { dependency: database, query: select count(*) from results }

terminal:
  completed: { stage: committed, requires_write: true }

limits: { step: 90s, scenario: 3m, idle: 30s }
