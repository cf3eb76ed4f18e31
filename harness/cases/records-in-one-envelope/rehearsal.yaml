version: 1
name: records-in-one-envelope
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: { dead_letter: { queue: dead, max_receives: 2 } }, dead: {} } }
  service: { protocol: http, provide: stub, routes: [{ on: "GET /objects/{job}", store: true, reply: { body: message } }] }
prepare:
  - command: [python3, app.py, migrate]
    environment: { DATABASE_URL: "${database.url}" }
settings:
  variant: { default: fixed, doc: Either broken or fixed. }
processes:
  api:
    command: [python3, app.py, api]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
    ready: { http: /healthz }
    ready_within: 60s
  publisher:
    command: [python3, app.py, publisher]
    environment: { DATABASE_URL: "${database.url}", QUEUE_ENDPOINT: "${queue.url}", VARIANT: "${setting.variant}", QUEUE_URL: "${queue.jobs.url}" }
    ready_within: 60s
    ready: { call: { dependency: database, statement: from outbox } }
  worker:
    command: [python3, app.py, worker]
    consumes: queue/jobs
    environment: { DATABASE_URL: "${database.url}", QUEUE_ENDPOINT: "${queue.url}", VARIANT: "${setting.variant}", QUEUE_URL: "${queue.jobs.url}", SERVICE_URL: "${service.url}" }
    ready_within: 60s
background:
  - { process: publisher, dependency: database, statement: from outbox, backlog: { dependency: database, query: "select count(*) from outbox where state = 'unsent'" } }
messages:
  submit: { process: api, request: POST /jobs, headers: { X-Key: "${message.key}" }, body: { name: "${message.name}" }, job: { body: $.id } }
  correlate: { queue: [{ body: "$.Message | base64 | gzip | json | $.Records[*].key" }], database: any-bind, service: [{ path: job }] }
stages:
  committed: { process: worker, after: { dependency: database, transaction: insert into results } }
totals:
  completed:
    observed: { add: [committed], distinct: true }
    reported: { dependency: database, query: select count(*) from results }
terminal:
  completed: { stage: committed }
limits: { step: 90s, scenario: 3m, idle: 30s }
