# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: arq
dependencies:
  redis: { protocol: redis, provide: embedded, uses: arq }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  api:
    command: [python3, app.py]
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}", PORT: "${port}" }
    listens: true
    ready: { http: / }
  worker:
    command: [arq, app.WorkerSettings]
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}", PYTHONPATH: "${root}" }
    consumes: redis
messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" } }
stages: { finished: { process: worker, after: { dependency: redis, command: ZREM, key: "arq:queue" } } }
terminal: { completed: { stage: finished } }
totals: { completed: { observed: { add: [finished], distinct: true } } }
limits: { step: 90s, scenario: 3m }
