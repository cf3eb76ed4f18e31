# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: two-groups

dependencies:
  redis:
    protocol: redis
    provide: embedded
    queues:
      billing: { stream: jobs, group: billing }
      audit: { stream: jobs, group: audit }

settings: { variant: { default: fixed } }

processes:
  biller:
    command: [python3, app.py, billing]
    consumes: redis/billing
    environment: { REDIS_URL: "${redis.url}" }
    ready_within: 60s
  auditor:
    command: [python3, app.py, audit]
    consumes: redis/audit
    environment: { REDIS_URL: "${redis.url}", VARIANT: "${setting.variant}" }
    ready_within: 60s

messages:
  submit: { queue: redis/billing, body: { job: "${message.key}" } }
  correlate:
    redis: [{ attribute: body | json | $.job }, { key: "billing:{job}" }, { key: "audit:{job}" }]

stages:
  billed: { process: biller, after: { dependency: redis, command: SET, key: "billing:{job}" } }
  auditing: { process: auditor, before: { dependency: redis, command: SET, key: "audit:{job}" } }
  audited: { process: auditor, after: { dependency: redis, command: SET, key: "audit:{job}" } }

terminal:
  billed: { stage: billed, subscriber: redis/billing }
  audited: { stage: audited, subscriber: redis/audit }

limits: { step: 90s, scenario: 3m, idle: 30s, observe: 0s }
