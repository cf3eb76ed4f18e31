version: 1
name: graphile-worker-387
prepare:
  - command: node_modules/.bin/graphile-worker --schema-only
    environment: &environment { DATABASE_URL: "${database.url}" }
    inputs: []
dependencies:
  database: { protocol: postgres, provide: embedded, uses: graphile-worker }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api: { command: node api.js, listens: 3000, environment: *environment }
  worker: { command: node_modules/.bin/graphile-worker, consumes: database, environment: *environment }
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
