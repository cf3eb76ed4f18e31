version: 1
name: celery-defaults
dependencies:
  redis: { protocol: redis, provide: embedded, uses: celery }
  bank: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  worker:
    command: celery -A shop worker --concurrency 1
    environment: &env { REDIS_URL: "${redis.url}", BANK_URL: "${bank.url}", SEND_KEY: "" }
    consumes: redis
    ready_within: 60s
messages:
  submit: { command: [python3, shop.py, "${message.key}"], environment: *env }
