# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: dramatiq
dependencies:
  redis:
    protocol: redis
    provide: embedded
    queues:
      jobs: { list: "dramatiq:default", processing: "dramatiq:__acks__.*.default", dead_letter: dead }
      delayed: { list: "dramatiq:default.DQ", processing: "dramatiq:__acks__.*.default.DQ" }
      dead: { sorted_set: "dramatiq:default.XQ" }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, job: { body: $.job } }] }
processes:
  api:
    command: [python3, app.py]
    environment: { REDIS_URL: "${redis.url}", PORT: "${port}" }
    listens: true
  worker:
    command: dramatiq app --processes 1 --threads 2
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}" }
    consumes: [redis/jobs, redis/delayed]
messages:
  submit: { process: api, request: POST /jobs, body: { job: "${message.uuid}" }, job: { body: $.job } }
  correlate: { redis: any-value, service: [{ body: $.job }] }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
totals: { completed: { observed: { add: [charged], distinct: true } } }
limits: { step: 90s, scenario: 3m }
