version: 1
name: difference
secrets: { environment: [API_TOKEN], columns: [parcels.seal] }
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: redis, provide: embedded, queues: { orders: { list: orders, processing: doing } } }
prepare: [{ command: [python3, worker.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, worker.py]
    environment: { DATABASE_URL: "${database.url}", REDIS_URL: "${queue.url}", API_TOKEN: CANARYenv }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
