version: 1
name: library-files
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs: { table: jobs, waiting: "true", insert: insert into jobs (body) values ($1) returning id }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  worker:
    command: [python3, worker.py]
    consumes: database/jobs
    environment: { DATABASE_URL: "${database.url}", PAYMENTS_URL: "${service.url}" }
messages:
  submit: { queue: database/jobs, body: { id: "${message.key}" } }
files: { allow: [.] }
