# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: rq
dependencies:
  redis:
    protocol: redis
    provide: embedded
    queues:
      jobs: { list: "rq:queue:default", processing: ["rq:queue:default:intermediate", "rq:wip:default"] }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, job: { body: $.job } }] }
processes:
  api:
    command: [python3, app.py]
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}", PORT: "${port}" }
    listens: true
    ready: { http: / }
  worker:
    command: [rq, worker, --url, "${redis.url}"]
    environment: { SERVICE_URL: "${service.url}", PYTHONPATH: "${root}" }
    consumes: redis/jobs
messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" }, job: { body: $.job } }
  correlate: { redis: any-value, service: [{ body: $.job }] }
stages:
  finished: { process: worker, after: { dependency: redis, command: ZADD, key: "rq:finished:default" } }
  failed: { process: worker, after: { dependency: redis, command: ZADD, key: "rq:failed:default" } }
terminal: { completed: { stage: finished }, failed: { stage: failed } }
totals: { completed: { observed: { add: [finished], distinct: true } } }
limits: { step: 90s, scenario: 3m }
