# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: kept-after-pop

dependencies:
  redis:
    protocol: redis
    provide: embedded
    queues: { jobs: { list: jobs, processing: unacked } }
  service:
    protocol: http
    provide: stub
    routes: [{ on: POST /charges, job: { body: $.job }, reply: { status: 201 } }]

settings: { variant: { default: fixed } }

processes:
  worker:
    command: [python3, app.py]
    consumes: redis/jobs
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}", VARIANT: "${setting.variant}" }
    ready_within: 60s

messages:
  submit: { queue: redis/jobs, body: { job: "${message.key}" } }
  correlate:
    redis: [{ body: $.job }, { key: "result:{job}" }]
    service: [{ body: $.job }]

stages:
  taken: { process: worker, after: { dependency: service, request: POST /charges } }
  finished: { process: worker, after: { dependency: redis, command: SET, key: "result:{job}" } }
  popped: { process: worker, after: { dependency: redis, command: BLPOP, key: jobs } }
  kept: { process: worker, after: { dependency: redis, command: HSET, key: unacked } }

totals:
  completed: { observed: { add: [finished], distinct: true } }

terminal:
  completed: { stage: finished }

limits: { step: 90s, scenario: 3m, idle: 30s }
