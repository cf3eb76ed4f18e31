version: 1
name: shop
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: { dead_letter: { queue: dead, max_receives: 15 } }, dead: {} } }
  database: { protocol: postgres, provide: embedded }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
prepare: [{ command: python3 worker.py migrate, environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: python3 worker.py work
    consumes: queue/orders
    environment: { ORDERS: "${queue.orders.url}", DATABASE_URL: "${database.url}", PARTNER: "${partner.url}" }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
