version: 1
name: tls-in-containers
driver: containers

dependencies:
  database:
    protocol: postgres
    provide: container
    tls: true
    queues:
      jobs: { table: jobs, waiting: not paid, insert: insert into jobs (body) values ($1::jsonb) returning id }

prepare:
  - command: [python3, app.py, "create table jobs (id serial, body jsonb, paid bool default false)"]
    environment: { DATABASE_URL: "${database.url}?sslmode=verify-full" }

processes:
  worker:
    container: { image: "rehearsal/postgres:1" }
    command: [/bin/sh, -c, 'printf "%s\n" "$$WORK" | /usr/lib/postgresql/*/bin/psql "$$DATABASE_URL"']
    environment:
      DATABASE_URL: ${database.url}?sslmode=verify-full
      WORK: update jobs set paid = true where not paid returning id \watch 0.1
    consumes: database/jobs
    ready_within: 60s

messages:
  submit: { queue: database/jobs, body: { id: "${message.uuid}" } }

stages:
  paid: { process: worker, after: { dependency: database, row: finished } }
totals: { paid: { observed: { add: [paid] } } }
terminal: { paid: { stage: paid } }

limits: { step: 90s, scenario: 3m, idle: 30s }
