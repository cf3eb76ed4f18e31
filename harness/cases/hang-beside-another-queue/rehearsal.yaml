version: 1
name: shop
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { intake: {}, orders: { attributes: { VisibilityTimeout: 3600 } } } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  worker:
    command: python3 worker.py
    consumes: [queue/intake, queue/orders]
    environment: { INTAKE: "${queue.intake.url}", ORDERS: "${queue.orders.url}", PARTNER: "${partner.url}" }
messages:
  submit: { queue: queue/intake, body: { id: "${message.key}" } }
