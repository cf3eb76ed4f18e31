version: 1
name: lease-expire
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      orders:
        table: jobs
        waiting: state = 'new'
        in_flight: state = 'taken'
        expire: update jobs set state = 'new' where id = $1::bigint and state = 'taken'
        insert: "insert into jobs (body) values ($1::jsonb) returning id"
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}" }
    consumes: database/orders
messages:
  submit: { queue: database/orders, body: { id: "${message.key}" } }
explore: { ignore: [jobs.claims] }
