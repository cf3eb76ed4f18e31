version: 1
name: pgqueuer-475
dependencies:
  database: { protocol: postgres, provide: embedded, uses: pgqueuer, recovery: 3s }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
prepare: [{ command: python3 app.py prepare, environment: { DATABASE_URL: "${database.url}" } }]
processes:
  api:
    command: python3 app.py api
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
  worker:
    command: python3 app.py worker
    environment: { DATABASE_URL: "${database.url}", SERVICE_URL: "${service.url}" }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
