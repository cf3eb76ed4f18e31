# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: fan-out

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue:
    protocol: sqs
    provide: embedded
    queues:
      jobs: { attributes: { VisibilityTimeout: 30 } }
      parts: { attributes: { VisibilityTimeout: 30 } }
  service:
    protocol: http
    provide: stub
    routes:
      - { on: POST /charges, job: { body: $.part }, reply: { status: 201 } }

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
  splitter:
    command: [python3, app.py, splitter]
    consumes: queue/jobs
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      PARTS_URL: ${queue.parts.url}
      SERVICE_URL: ${service.url}
      VARIANT: ${setting.variant}
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s
  worker:
    command: [python3, app.py, worker]
    consumes: queue/parts
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      PARTS_URL: ${queue.parts.url}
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
    queue: [{ body: $.job }, { body: $.part }]
    database: any-bind
    service: [{ body: $.part }]
  kinds:
    plain: { content: content.txt, type: text/plain }

stages:
  parts-recorded:
    process: splitter
    after: { dependency: database, transaction: insert into parts }
    capture: { part: { statement: insert into parts, bind: 1 } }
    creates: part
  part-sent: { process: splitter, after: { dependency: queue, action: SendMessage, queue: parts } }
  split: { process: splitter, after: { dependency: database, transaction: insert into splits } }
  committed: { process: worker, after: { dependency: database, transaction: insert into results } }

totals:
  split:
    observed: { add: [split], distinct: true }
    reported: { dependency: database, query: select count(*) from splits }
  completed:
    observed: { add: [committed], distinct: true }
    reported: { dependency: database, query: select count(*) from results }

terminal:
  split: { stage: split }
  completed: { stage: committed, requires_write: true }

limits: { step: 90s, scenario: 3m, idle: 30s }
