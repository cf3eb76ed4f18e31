version: 1
name: renewal
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: redis, provide: embedded, queues: { orders: { stream: orders, group: workers } } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", REDIS_URL: "${queue.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
