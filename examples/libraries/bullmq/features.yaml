# A correct shop with a flow, a sandboxed processor, and delayed, prioritized and repeating jobs.
version: 1
name: bullmq-features

prepare:
  - command: npm run migrate
    inputs: []

dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: bullmq, queues: { chores: {}, orders: {} } }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
  reviews: { protocol: http, provide: stub, address: reviews.example.com, routes: [{ on: POST /invitations, idempotency: { header: idempotency-key } }] }

processes:
  api:
    command: node --import tsx src/features/api.ts
    listens: 3000
  worker:
    command: node --import tsx src/features/worker.ts
    consumes: redis

messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
