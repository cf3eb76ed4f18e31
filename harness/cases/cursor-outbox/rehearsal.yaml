# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: cursor-outbox

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: { attributes: { VisibilityTimeout: 30 } } } }
  service:
    protocol: http
    provide: stub
    routes:
      - { on: POST /charges, job: { body: $.job }, reply: { status: 201 } }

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
    listens: true
    ready: { http: /healthz }
    ready_within: 60s
  publisher:
    command: [python3, app.py, publisher]
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      VARIANT: ${setting.variant}
    ready: { call: { dependency: database, statement: from outbox } }
    ready_within: 60s
  worker:
    command: [python3, app.py, worker]
    consumes: queue/jobs
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      SERVICE_URL: ${service.url}
      VARIANT: ${setting.variant}
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s

background:
  - process: publisher
    dependency: database
    statement: from outbox
    backlog: { dependency: database, query: "select count(*) from outbox where state = 'unsent'" }

messages:
  submit:
    process: api
    request: POST /jobs
    headers: { X-Key: "${message.key}" }
    body: { name: "${message.name}" }
    job: { body: $.id }
  correlate:
    queue: [{ body: $.job }]
    database: any-bind
    service: [{ body: $.job }]
  kinds:
    plain: { content: content.txt, type: text/plain }

stages:
  recording: { process: api, before: { dependency: database, transaction: insert into jobs } }
  sent: { process: publisher, after: { dependency: queue, action: SendMessage } }
  committed: { process: worker, after: { dependency: database, transaction: insert into results } }

totals:
  completed:
    observed: { add: [committed], distinct: true }
    reported: { dependency: database, query: select count(*) from results }

terminal:
  completed: { stage: committed, requires_write: true }

limits: { step: 90s, scenario: 3m, idle: 30s }
