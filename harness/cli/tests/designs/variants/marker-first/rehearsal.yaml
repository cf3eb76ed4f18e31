version: 1
name: marker-first
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: amqp, provide: embedded, queues: { orders: {} } }
prepare: [{ command: [python3, ../../worker.py, migrate], environment: { VARIANT: marker-first, DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, ../../worker.py, work]
    environment: { VARIANT: marker-first, DATABASE_URL: "${database.url}", AMQP_URL: "${queue.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
