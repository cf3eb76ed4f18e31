version: 1
name: silent-script
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: redis, provide: embedded, queues: { orders: { list: orders, processing: "orders:doing" } } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", REDIS_URL: "${queue.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
