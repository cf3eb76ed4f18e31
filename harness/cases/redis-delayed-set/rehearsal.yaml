# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: delayed-set

dependencies:
  redis:
    protocol: redis
    provide: embedded
    queues: { jobs: { list: jobs, processing: doing }, later: { sorted_set: later } }
  service:
    protocol: http
    provide: stub
    routes: [{ on: POST /charges, job: { body: $.job }, reply: { status: 201 } }]

settings: { variant: { default: fixed } }

processes:
  worker:
    command: [python3, app.py]
    consumes: [redis/jobs, redis/later]
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}", VARIANT: "${setting.variant}" }
    ready_within: 60s

messages:
  submit: { queue: redis/later, body: { job: "${message.key}" } }
  correlate:
    redis: [{ body: $.job }, { key: "result:{job}" }]
    service: [{ body: $.job }]

stages:
  taken: { process: worker, after: { dependency: service, request: POST /charges } }
  finished: { process: worker, after: { dependency: redis, command: SET, key: "result:{job}" } }
  due: { process: worker, after: { dependency: redis, command: ZREM, key: later } }

totals:
  completed: { observed: { add: [finished], distinct: true } }

terminal:
  completed: { stage: finished }

limits: { step: 90s, scenario: 3m, idle: 30s }
