version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, uses: celery, queues: { celery: {} } }
processes:
  worker: { command: celery worker, consumes: redis/celery }
messages: { submit: none }
