version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, queues: { orders: { list: orders, processing: busy } } }
processes:
  api:
    command: python3 app.py api
    listens: true
    environment: { PORT: "${port}", REDIS_HOST: "${redis.host}", REDIS_PORT: "${redis.port}" }
  worker:
    command: python3 app.py work
    consumes: redis/orders
    environment: { REDIS_HOST: "${redis.host}", REDIS_PORT: "${redis.port}" }
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
