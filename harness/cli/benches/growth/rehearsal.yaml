version: 1
name: growth
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: busy } } }
  partner: { protocol: http, provide: stub, address: "partner:80", routes: [{ on: POST /exports }], delivery: at-least-once }
processes:
  worker:
    command: python3 worker.py
    environment: { WRITES: "${env.WRITES}", MEGABYTES: "${env.MEGABYTES}" }
    consumes: redis/jobs
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
