version: 1
name: asynq-334
dependencies:
  redis: { protocol: redis, provide: embedded, uses: asynq }
processes:
  worker:
    command: ./pack
    environment: &environment { REDIS_URL: "${redis.url}" }
    consumes: redis
messages:
  submit: { command: [./pack, "${message.key}"], environment: *environment }
# Both versions recover the task, but the affected one needs more than 30 minutes.
limits: { recovery: 5m }
