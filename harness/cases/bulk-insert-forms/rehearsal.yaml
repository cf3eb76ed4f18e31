# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: bulk-insert-forms

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: { attributes: { VisibilityTimeout: 30 }, dead_letter: { queue: dead, max_receives: 5 } }, dead: {} } }

prepare:
  - command: [python3, app.py, migrate]
    environment: { DATABASE_URL: "${database.url}" }

settings:
  variant: { default: fixed, doc: Either broken or fixed. }
  form: { default: values }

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
      CHECKPOINT_URL: ${checkpoint.url}
      VARIANT: ${setting.variant}
      FORM: ${setting.form}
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
  kinds:
    plain: { content: content.txt, type: text/plain }

stages:

  accepted: { process: publisher, after: { dependency: queue, action: SendMessage } }
  committed: { process: worker, after: { dependency: database, transaction: insert into results } }
  deleted: { process: worker, after: { dependency: queue, action: DeleteMessage } }

totals:

  completed:
    observed: { add: [committed], distinct: true }
    reported: { dependency: database, query: select count(*) from results }

terminal:
  completed: { stage: committed }

limits: { step: 90s, scenario: 3m, idle: 30s }
