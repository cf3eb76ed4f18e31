# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: rq
dependencies:
  redis: { protocol: redis, provide: embedded, uses: rq }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  api:
    command: [python3, app.py]
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}", PORT: "${port}" }
    listens: true
    ready: { http: / }
  worker:
    command: [rq, worker, --url, "${redis.url}"]
    environment: { SERVICE_URL: "${service.url}", PYTHONPATH: "${root}" }
    consumes: redis
messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" } }
stages:
  finished: { process: worker, after: { dependency: redis, command: ZADD, key: "rq:finished:default" } }
  failed: { process: worker, after: { dependency: redis, command: ZADD, key: "rq:failed:default" } }
terminal: { completed: { stage: finished }, failed: { stage: failed } }
totals: { completed: { observed: { add: [finished], distinct: true } } }
limits: { step: 90s, scenario: 3m }
