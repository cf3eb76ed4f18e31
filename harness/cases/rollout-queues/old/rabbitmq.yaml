version: 1
name: shop
dependencies:
  queue: { protocol: amqp, provide: embedded, queues: { orders: {} } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /parcels }] }
processes:
  api:
    command: python3 app.py api
    listens: true
    environment: { PORT: "${port}", QUEUE: rabbitmq, URL: "${queue.url}" }
  worker:
    command: python3 app.py rabbitmq
    consumes: queue/orders
    environment: { PARTNER: "${partner.url}", QUEUE: rabbitmq, URL: "${queue.url}" }
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
