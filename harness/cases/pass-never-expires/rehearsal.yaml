version: 1
name: pass-never-expires
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  redis: { protocol: redis, provide: embedded }
processes:
  worker:
    command: [python3, app.py, work]
    environment: { ORDERS: "${queue.orders.url}", REDIS_URL: "${redis.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
limits: { idle: 5s, observe: 1s }
