version: 1
name: cancelled-pop
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: redis, provide: embedded, queues: { orders: { list: orders } } }
prepare: [{ command: [python3, ../../worker.py, migrate], environment: { VARIANT: cancelled-pop, DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, ../../worker.py, work]
    environment: { VARIANT: cancelled-pop, DATABASE_URL: "${database.url}", REDIS_URL: "${queue.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
