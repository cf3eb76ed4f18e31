version: 1
name: bullmq-2979
dependencies:
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: bullmq, queues: { orders: {} } }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api: { command: node api.js, listens: 3000 }
  worker: { command: node worker.js, consumes: redis }
# The stuck job's lock is renewed forever, so a longer wait shows nothing more.
limits: { horizon: 10m }
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
