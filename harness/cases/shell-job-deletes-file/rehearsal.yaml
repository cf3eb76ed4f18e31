version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: busy } } }
processes:
  worker: { command: bash worker.sh, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
