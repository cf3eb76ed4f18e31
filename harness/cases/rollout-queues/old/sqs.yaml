version: 1
name: shop
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: { dead_letter: { queue: dead, max_receives: 3 } }, dead: {} } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /parcels }] }
processes:
  api:
    command: python3 app.py api
    listens: true
    environment: { PORT: "${port}", QUEUE: sqs, URL: "${queue.orders.url}" }
  worker:
    command: python3 app.py sqs
    consumes: queue/orders
    environment: { PARTNER: "${partner.url}", QUEUE: sqs, URL: "${queue.orders.url}" }
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
