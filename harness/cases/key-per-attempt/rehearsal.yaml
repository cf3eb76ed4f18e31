version: 1
name: key-per-attempt
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: redis, provide: embedded, queues: { orders: { stream: orders, group: workers } } }
  partner:
    protocol: http
    provide: stub
    routes:
      - { on: POST /charges, job: { body: $.order }, idempotency: { header: Idempotency-Key } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", REDIS_URL: "${queue.url}", PARTNER: "${partner.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
