version: 1
name: saq-162
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues: { jobs: { table: saq_jobs, id: key, waiting: status = 'queued', in_flight: "status in ('active', 'aborting')" } }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
prepare: [{ command: python3 app.py prepare, environment: { DATABASE_URL: "${database.url}" } }]
processes:
  api:
    command: python3 app.py api
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
  worker:
    command: python3 -m saq app.settings
    environment: { DATABASE_URL: "${database.url}", SERVICE_URL: "${service.url}" }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
explore: { ignore: [saq_stats] }
