version: 1
name: celery-8030
dependencies:
  redis: { protocol: redis, provide: embedded, uses: celery }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  api:
    command: python3 app.py api
    environment: { REDIS_URL: "${redis.url}", PORT: "${port}" }
    listens: true
  worker:
    command: celery --app app worker --concurrency 1 --loglevel info
    environment: { REDIS_URL: "${redis.url}", SERVICE_URL: "${service.url}" }
    consumes: redis
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
limits: { step: 60s, scenario: 3m }
