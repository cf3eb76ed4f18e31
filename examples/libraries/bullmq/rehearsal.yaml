version: 1
name: bullmq

prepare:
  - command: npm run migrate
    inputs: []

dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: bullmq, queues: { orders: {} } }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }

processes:
  api:
    command: npm run api
    listens: 3000
  worker:
    command: npm run worker
    consumes: redis

messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
