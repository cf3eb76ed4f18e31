# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: unproxied-broker

dependencies:
  database: { protocol: postgres, provide: embedded }

prepare:
  - command: [python3, app.py, migrate]
    environment: { DATABASE_URL: "${database.url}" }

settings:
  variant: { default: fixed, doc: Either broken or fixed. }

processes:
  broker:
    command: [python3, app.py, broker]
    environment: { PORT: "${port}" }
    listens: true
    ready: { http: / }
    ready_within: 60s
  api:
    command: [python3, app.py, api]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}", BROKER: "${process.broker.address}" }
    listens: true
    ready: { http: /healthz }
    ready_within: 60s
  worker:
    command: [python3, app.py, worker]
    environment:
      DATABASE_URL: ${database.url}
      BROKER: ${process.broker.host}:${process.broker.port}
      VARIANT: ${setting.variant}
    restart: { after: 100ms }

background:
  - { settle: 500ms }
  - { process: worker, backlog: { process: broker, request: GET /, json: $.pending } }
  - process: worker
    backlog: { command: [python3, app.py, waiting], environment: { BROKER: "${process.broker.address}" } }

messages:
  submit:
    process: api
    request: POST /jobs
    headers: { X-Key: "${message.key}" }
    body: { name: "${message.name}" }
    job: { body: $.id }
  correlate: { database: any-bind }
  kinds:
    plain: { content: content.txt, type: text/plain }

stages:
  committed: { process: worker, after: { dependency: database, transaction: insert into results } }

totals:
  completed:
    observed: { add: [committed], distinct: true }
    reported: { dependency: database, query: select count(*) from results }

terminal:
  completed: { stage: committed }

limits: { step: 90s, scenario: 3m, idle: 30s }
