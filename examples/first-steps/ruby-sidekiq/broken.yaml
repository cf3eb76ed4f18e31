# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: ruby-sidekiq
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  redis: { protocol: redis, provide: embedded, uses: sidekiq }
  payments:
    protocol: http
    provide: stub
    routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }]
processes:
  api:
    command: [ruby, api.rb]
    listens: true
    ready_within: 60s
    environment: { PORT: "${port}", REDIS_URL: "${redis.url}" }
  worker:
    command: [sidekiq, --require, ./job.rb, --concurrency, "1"]
    consumes: redis
    ready_within: 60s
    environment:
      BROKEN: 1
      REDIS_URL: ${redis.url}
      DATABASE_URL: ${database.url}
      PAYMENTS_URL: ${payments.url}
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
limits: { step: 90s, scenario: 3m }
