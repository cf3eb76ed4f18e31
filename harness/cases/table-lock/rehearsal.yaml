version: 1
name: table-lock
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      orders:
        table: jobs
        waiting: "true"
        insert: "insert into jobs (body) values ($1::jsonb) returning id"
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}" }
    consumes: database/orders
    instances: 3
messages:
  submit: { queue: database/orders, body: { id: "${message.key}" } }
