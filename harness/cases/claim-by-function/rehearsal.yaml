version: 1
name: claim-by-function
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues: { jobs: { table: jobs, waiting: state = 'new', in_flight: state = 'taken', insert: "insert into jobs (body) values ($1) returning id" } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /labels, idempotency: { header: Idempotency-Key } }] }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", PARTNER: "${partner.url}" }
    consumes: database/jobs
messages:
  submit: { queue: database/jobs, body: { id: "${message.key}" } }
limits: { idle: 8s }
