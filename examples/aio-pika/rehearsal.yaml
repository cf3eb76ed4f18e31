# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: aio-pika
dependencies:
  broker: { protocol: amqp, provide: embedded, uses: aio-pika, queues: { jobs: { dead_letter: failed }, failed: {} } }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  worker:
    command: [python3, app.py]
    environment: { AMQP_URL: "${broker.url}", SERVICE_URL: "${service.url}" }
    consumes: broker
    ready_within: 60s
messages:
  submit: { queue: broker/jobs, body: { job: "${message.key}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
