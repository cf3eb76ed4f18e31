version: 1
name: late-second-charge
dependencies:
  redis: { protocol: redis, provide: embedded, queues: { orders: { list: orders } } }
  bank:
    protocol: http
    provide: stub
    routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }, { on: POST /reports }]
processes:
  worker:
    command: [python3, worker.py]
    environment: { REDIS_URL: "${redis.url}", BANK_URL: "${bank.url}", SEND_KEY: "" }
    consumes: redis
messages:
  submit: { queue: redis/orders, body: { order: "${message.key}" } }
