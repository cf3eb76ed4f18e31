version: 1
name: shop
dependencies:
  queue: { protocol: kafka, provide: embedded, queues: { orders: { group: shipping } } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /parcels }] }
processes:
  api:
    command: python3 app.py api
    listens: true
    environment: { PORT: "${port}", QUEUE: kafka, URL: "${queue.host}:${queue.port}" }
  worker:
    command: python3 app.py kafka
    consumes: queue/orders
    environment: { PARTNER: "${partner.url}", QUEUE: kafka, URL: "${queue.host}:${queue.port}" }
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
