version: 1
name: forked-worker
dependencies:
  redis: { protocol: redis, provide: embedded, address: 11094, queues: { jobs: { list: jobs } } }
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
limits: { horizon: 10m }
files: { allow: [starts.log] }
