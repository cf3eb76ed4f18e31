version: 1
name: rq-1605
dependencies:
  redis: { protocol: redis, provide: embedded, uses: rq }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  api:
    command: python3 app.py api
    environment: { REDIS_URL: "${redis.url}", PORT: "${port}" }
    listens: true
  worker:
    command: python3 app.py worker
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}" }
    consumes: redis
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
limits: { observe: 1s, idle: 10s }
