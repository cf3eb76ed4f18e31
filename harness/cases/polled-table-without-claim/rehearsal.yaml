version: 1
name: polled-table-without-claim
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      alerts:
        table: alerts
        waiting: processed is null
        insert: "insert into alerts (body) values ($1::jsonb) returning id"
  mail: { protocol: smtp, provide: stub, address: "localhost:25" }
  hooks: { protocol: http, provide: stub, routes: [{ on: POST /alerts }] }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment:
      DATABASE_URL: "${database.url}"
      PARTNER: "${hooks.url}"
      VARIANT: "${env.VARIANT}"
    consumes: database/alerts
messages:
  submit: { queue: database/alerts, body: { id: "${message.key}" } }
