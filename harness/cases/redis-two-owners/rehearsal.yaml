# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: two-owners

dependencies:
  redis:
    protocol: redis
    provide: embedded
    queues: { jobs: { stream: jobs, group: workers } }

settings: { variant: { default: fixed } }

processes:
  worker:
    command: [python3, app.py]
    consumes: redis/jobs
    environment: { REDIS_URL: "${redis.url}", VARIANT: "${setting.variant}" }
    instances: 2
    ready_within: 60s

messages:
  submit: { queue: redis/jobs, body: { job: "${message.key}" } }
  correlate:
    redis: [{ body: $.job }, { attribute: body }, { key: "tries:{job}" }, { key: "result:{job}" }]

stages:
  begun: { process: worker, after: { dependency: redis, command: INCRBY, key: "tries:{job}" } }
  finished: { process: worker, after: { dependency: redis, command: SET, key: "result:{job}" } }

terminal:
  completed: { stage: finished }

findings: { two_owners: fail, redelivery: fail }

limits: { step: 90s, scenario: 3m, idle: 30s }
