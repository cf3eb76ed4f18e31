version: 1
name: saga
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  partner:
    protocol: http
    provide: stub
    routes:
      - { on: POST /reservations, job: { body: $.order }, idempotency: { header: Idempotency-Key } }
      - { on: POST /charges, job: { body: $.order }, idempotency: { header: Idempotency-Key }, reply: { status: 402 } }
      - { on: POST /releases, job: { body: $.order }, idempotency: { header: Idempotency-Key } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", PARTNER: "${partner.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
