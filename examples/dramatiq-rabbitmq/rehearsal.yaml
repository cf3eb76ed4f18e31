# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: dramatiq-rabbitmq
dependencies:
  broker: { protocol: amqp, provide: embedded, uses: dramatiq }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  api:
    command: [python3, app.py]
    environment: { AMQP_URL: "${broker.url}", PORT: "${port}" }
    listens: true
    ready_within: 60s
  worker:
    command: dramatiq app --processes 1 --threads 1
    environment: { AMQP_URL: "${broker.url}", SERVICE_URL: "${service.url}" }
    consumes: broker
    ready_within: 60s
messages:
  submit: { process: api, request: POST /jobs, body: { job: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
