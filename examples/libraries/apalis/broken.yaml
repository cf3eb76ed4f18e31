version: 1
name: apalis
prepare:
  - { command: target/debug/shop migrate, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: apalis }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: target/debug/shop api
    listens: 8080
  worker:
    command: target/debug/shop worker
    environment: { BROKEN: "1" }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
