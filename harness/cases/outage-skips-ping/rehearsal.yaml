version: 1
name: outage-skips-ping
dependencies:
  database: { protocol: postgres, provide: embedded }
  redis:
    protocol: redis
    provide: embedded
    queues: { orders: { list: orders, processing: working, dead_letter: dead }, dead: { list: dead } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", REDIS_URL: "${redis.url}", VARIANT: "${env.VARIANT}" }
    consumes: redis/orders
messages:
  submit: { queue: redis/orders, body: { id: "${message.key}" } }
