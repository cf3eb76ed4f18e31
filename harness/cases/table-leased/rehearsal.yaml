# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: leased

dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs: { table: jobs, waiting: "not done and hidden_until <= clock_timestamp()", in_flight: "not done and hidden_until > clock_timestamp()", claim: tries, expire: "update jobs set hidden_until = '-infinity' where id = $1::bigint" }
  service:
    protocol: http
    provide: stub
    routes: [{ on: POST /charges, job: { body: $.job }, reply: { status: 201 } }]

prepare:
  - { command: [python3, -m, kit.table_jobs], environment: { DATABASE_URL: "${database.url}" } }

settings: { variant: { default: fixed } }

processes:
  api:
    command: [python3, app.py, api]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
    ready_within: 60s
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", SERVICE_URL: "${service.url}", VARIANT: "${setting.variant}" }
    consumes: database/jobs
    ready_within: 60s

messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" }, job: { body: $.job } }
  correlate: { service: [{ body: $.job }] }

stages:
  taken: { process: worker, after: { dependency: database, row: claimed } }
  finished: { process: worker, after: { dependency: database, row: finished } }
  recorded: { process: worker, after: { dependency: database, transaction: insert into results } }

totals:
  completed: { observed: { add: [recorded], distinct: true } }

terminal:
  completed: { stage: recorded, observation: result }

observations:
  result: { dependency: database, query: "select true from results where job = $1::bigint" }

limits: { step: 90s, scenario: 3m, idle: 8s }
