version: 1
name: dramatiq-207
dependencies:
  redis: { protocol: redis, provide: embedded, uses: dramatiq, recovery: 5s }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  api:
    command: python3 app.py api
    environment: { REDIS_URL: "${redis.url}", PORT: "${port}" }
    listens: true
  worker:
    command: dramatiq app --processes 1 --threads 1
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}" }
    consumes: redis
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
