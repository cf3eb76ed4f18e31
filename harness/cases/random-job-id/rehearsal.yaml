version: 1
name: random-job-id
dependencies:
  queue: { protocol: redis, provide: embedded, queues: { orders: { list: orders, processing: "orders:doing" } } }
processes:
  api:
    command: [python3, app.py, api]
    environment: { REDIS_URL: "${queue.url}", PORT: "${port}" }
    listens: true
  worker:
    command: [python3, app.py, work]
    environment: { REDIS_URL: "${queue.url}" }
    consumes: queue/orders
messages:
  submit: { process: api, request: POST /orders, body: { name: "${message.key}" }, job: { body: $.id }, idempotent: true }
