# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: dramatiq-sqs
dependencies:
  queue: { protocol: sqs, provide: embedded, uses: dramatiq }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
settings: { visibility: { default: 30, doc: The visibility timeout in seconds. } }
processes:
  api:
    command: [python3, app.py]
    environment: { AWS_ENDPOINT_URL: "${queue.url}", PORT: "${port}" }
    listens: true
  worker:
    command: dramatiq app --processes 1 --threads 2
    environment: { AWS_ENDPOINT_URL: "${queue.url}", SERVICE_URL: "${service.url}", VISIBILITY: "${setting.visibility}" }
    consumes: queue
messages:
  submit: { process: api, request: POST /jobs, body: { job: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
