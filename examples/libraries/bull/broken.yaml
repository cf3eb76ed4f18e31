version: 1
name: bull-broken

prepare:
  - command: node src/migrate.js
    inputs: []

dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: bull, queues: { orders: {} } }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }

processes:
  api:
    command: node src/api.js
    listens: 3000
  worker:
    command: node src/worker.js
    environment: { BROKEN: "1" }
    consumes: redis

messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
