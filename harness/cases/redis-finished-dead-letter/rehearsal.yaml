# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: finished-dead-letter

dependencies:
  redis:
    protocol: redis
    provide: embedded
    queues:
      jobs: { list: jobs, processing: doing, dead_letter: failed }
      failed: { list: failed }

settings: { variant: { default: fixed } }

processes:
  worker:
    command: [python3, app.py]
    consumes: redis/jobs
    environment: { REDIS_URL: "${redis.url}", VARIANT: "${setting.variant}" }
    ready_within: 60s

messages:
  submit: { queue: redis/jobs, body: { job: "${message.key}" } }
  correlate: { redis: [{ body: $.job }, { key: "result:{job}" }] }

stages:
  finished: { process: worker, after: { dependency: redis, command: SET, key: "result:{job}" } }

terminal:
  completed: { stage: finished }

findings: { finished_dead_letter: fail }

limits: { step: 90s, scenario: 3m, idle: 30s }
