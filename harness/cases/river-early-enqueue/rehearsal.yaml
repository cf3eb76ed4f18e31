version: 1
name: river
prepare: [{ command: [./shop, migrate], environment: { DATABASE_URL: "${database.url}" } }]
dependencies:
  database: { protocol: postgres, provide: embedded, uses: river }
  payments: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: [./shop, api]
    environment: { DATABASE_URL: "${database.url}", PAYMENTS_URL: "${payments.url}", BUG: early-enqueue, PORT: "${port}" }
    listens: true
  worker:
    command: [./shop, worker]
    environment: { DATABASE_URL: "${database.url}", PAYMENTS_URL: "${payments.url}", BUG: early-enqueue }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
