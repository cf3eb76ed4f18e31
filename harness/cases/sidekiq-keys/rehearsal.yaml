version: 1
name: sidekiq-keys
dependencies:
  redis: { protocol: redis, provide: embedded }
processes:
  api:
    command: [python3, app.py, api]
    environment: { REDIS_URL: "${redis.url}", PORT: "${port}" }
    listens: true
  worker:
    command: [python3, app.py, work]
    environment: { REDIS_URL: "${redis.url}" }
    ready_within: 5s
messages:
  submit: { process: api, request: "PUT /orders/${message.key}" }
findings: { early_delete: off }
