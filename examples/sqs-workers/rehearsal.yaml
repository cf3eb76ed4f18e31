# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: sqs-workers
dependencies:
  queue: { protocol: sqs, provide: embedded, uses: sqs-workers }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  api:
    command: [python3, app.py]
    environment: { AWS_ENDPOINT_URL: "${queue.url}", PORT: "${port}" }
    listens: true
  worker:
    command: [python3, -c, "import app; app.queue.process_queue()"]
    environment: { AWS_ENDPOINT_URL: "${queue.url}", SERVICE_URL: "${service.url}" }
    consumes: queue
messages:
  submit: { process: api, request: POST /jobs, body: { job: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
