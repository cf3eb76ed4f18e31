version: 1
name: outbox-slow-start
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  partner:
    protocol: http
    provide: stub
    routes:
      - { on: POST /charges, job: { body: $.order }, idempotency: { header: Idempotency-Key } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", PARTNER: "${partner.url}" }
    consumes: queue/orders
  relay:
    command: [python3, app.py, relay]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", PARTNER: "${partner.url}" }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
