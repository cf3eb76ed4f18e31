version: 1
name: lost-update
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
prepare: [{ command: [python3, ../../worker.py, migrate], environment: { VARIANT: lost-update, DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, ../../worker.py, work]
    environment: { VARIANT: lost-update, DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
