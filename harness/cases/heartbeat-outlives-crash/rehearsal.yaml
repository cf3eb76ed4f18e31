version: 1
name: heartbeat-outlives-crash
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: taken } } }
  pay: { protocol: http, provide: stub, address: pay.example.com, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
