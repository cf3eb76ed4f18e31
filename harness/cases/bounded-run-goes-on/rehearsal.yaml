version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: busy } } }
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs }
messages:
  submit: none
limits: { horizon: 10m }
