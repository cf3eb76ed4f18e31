# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: celery-sqs
dependencies:
  queue: { protocol: sqs, provide: embedded, uses: celery, queues: { celery: { attributes: { VisibilityTimeout: "${setting.visibility}" } } } }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
settings:
  acknowledgement: { default: late, doc: "When to acknowledge: early, late, or rejecting (late with task_reject_on_worker_lost)." }
  visibility: { default: 30, doc: The visibility timeout in seconds. }
  countdown: { default: 0, doc: Seconds until a task is due. }
processes:
  api:
    command: [python3, app.py]
    environment: { QUEUE: "${queue.url}", PORT: "${port}", COUNTDOWN: "${setting.countdown}" }
    listens: true
  worker:
    command: celery --app app worker --concurrency 1 --without-gossip --without-mingle --without-heartbeat
    environment: { QUEUE: "${queue.url}", SERVICE_URL: "${service.url}", ACKNOWLEDGEMENT: "${setting.acknowledgement}" }
    consumes: queue
messages:
  submit: { process: api, request: POST /jobs, body: { job: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
