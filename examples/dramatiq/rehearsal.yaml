# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: dramatiq
dependencies:
  redis: { protocol: redis, provide: embedded, uses: dramatiq }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  api:
    command: [python3, app.py]
    environment: { REDIS_URL: "${redis.url}", PORT: "${port}" }
    listens: true
  worker:
    command: dramatiq app --processes 1 --threads 2
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}" }
    consumes: redis
messages:
  submit: { process: api, request: POST /jobs, body: { job: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
