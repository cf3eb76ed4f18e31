version: 1
name: shop
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 11091, queues: { jobs: { list: jobs, processing: busy } } }
prepare: [python3 migrate.py]
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs, ready_within: 5s }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
