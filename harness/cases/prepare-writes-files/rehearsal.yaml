version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: busy } } }
  database: { protocol: postgres, provide: embedded, address: 5432 }
prepare: [{ command: python3 worker.py prepare, inputs: [worker.py] }]
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs, environment: { PRICE: "${env.PRICE}" } }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
