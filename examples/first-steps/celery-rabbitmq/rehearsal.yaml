# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: celery-rabbitmq
dependencies:
  broker: { protocol: amqp, provide: embedded, uses: celery }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
settings:
  acknowledgement: { default: late, doc: "When to acknowledge: early, late, or rejecting (late with task_reject_on_worker_lost)." }
  countdown: { default: 0, doc: Seconds until a task is due. }
processes:
  api:
    command: [python3, app.py]
    environment: { AMQP_URL: "${broker.url}", PORT: "${port}", COUNTDOWN: "${setting.countdown}" }
    listens: true
    ready_within: 60s
  worker:
    command: celery --app app worker --concurrency 1 --without-mingle --without-heartbeat
    environment: { AMQP_URL: "${broker.url}", SERVICE_URL: "${service.url}", ACKNOWLEDGEMENT: "${setting.acknowledgement}" }
    consumes: broker
    ready_within: 60s
messages:
  submit: { process: api, request: POST /jobs, body: { job: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
