version: 1
name: stale-connection
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
limits: { idle: 5s, observe: 1s }
