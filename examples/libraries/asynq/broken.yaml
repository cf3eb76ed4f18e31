version: 1
name: asynq
prepare:
  - { command: ./shop migrate, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: asynq }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: ./shop api
    listens: 8080
  worker:
    command: ./shop worker
    environment: { BROKEN: "1" }
    consumes: redis
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
