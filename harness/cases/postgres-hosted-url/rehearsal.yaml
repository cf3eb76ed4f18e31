version: 1
name: hosted
dependencies:
  queue: { protocol: sqs, provide: embedded, address: 4566, queues: { orders: {} } }
  database: { protocol: postgres, provide: embedded, address: db.example.com }
prepare: [python3 worker.py migrate]
processes:
  worker: { command: python3 worker.py, consumes: queue/orders, environment: { QUEUE_URL: "${queue.orders.url}" } }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
