# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: taskiq
dependencies:
  redis: { protocol: redis, provide: embedded, uses: taskiq }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  api:
    command: [python3, app.py]
    environment: { REDIS_URL: "${redis.url}", PORT: "${port}" }
    listens: true
    ready_within: 60s
  worker:
    command: [taskiq, worker, "app:broker", --workers, "1"]
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}", PYTHONPATH: "${root}" }
    consumes: redis
    ready_within: 60s
messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" } }
stages:
  charging: { process: worker, before: { dependency: service, request: POST /charges } }
  finished: { process: worker, after: { dependency: redis, command: SET, key: "{job}" } }
terminal: { completed: { stage: finished } }
totals: { completed: { observed: { add: [finished], distinct: true } } }
limits: { step: 90s, scenario: 3m }
