version: 1
name: shop
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
prepare:
  - { command: python3 worker.py migrate, environment: { DATABASE_URL: "${database.url}" } }
processes:
  worker:
    command: python3 worker.py work
    consumes: queue/orders
    environment:
      DATABASE_URL: "${database.url}"
      ORDERS: "${queue.orders.url}"
      PARTNER: "${partner.url}"
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
