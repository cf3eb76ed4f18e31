version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: busy } } }
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs, environment: { MODE: "${env.MODE}", SPOOL: "${env.SPOOL}" } }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
