version: 1
name: reused-processes
prepare:
  - command: python3 worker.py migrate
    inputs: []
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: taken } } }
  bank: { protocol: http, provide: stub, address: bank.example, routes: [{ on: POST /payouts, idempotency: { header: idempotency-key } }] }
processes:
  worker: { command: python3 worker.py, environment: { HABIT: "${env.HABIT}" }, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
limits: { horizon: 10m }
