version: 1
name: shop
prepare:
  - command: python3 app.py migrate
    environment: { DATABASE_URL: "${database.url}" }
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
processes:
  api:
    command: python3 app.py api
    listens: true
    environment: { PORT: "${port}", DATABASE_URL: "${database.url}", URL: "${queue.orders.url}" }
  worker:
    command: python3 app.py worker
    consumes: queue/orders
    environment: { DATABASE_URL: "${database.url}", URL: "${queue.orders.url}" }
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
