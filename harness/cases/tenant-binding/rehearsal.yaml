version: 1
name: tenant-binding
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: amqp, provide: embedded, queues: { orders: {}, webhooks: { consumed: false } } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", AMQP_URL: "${queue.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
limits: { idle: 5s, observe: 1s }
