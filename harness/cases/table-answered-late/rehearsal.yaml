# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: answered-late

dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs: { table: jobs, waiting: "true" }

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
    environment: { DATABASE_URL: "${database.url}", VARIANT: "${setting.variant}" }
    consumes: database/jobs
    ready_within: 60s

messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" }, job: { body: $.job } }

stages:
  finished: { process: worker, after: { dependency: database, row: finished } }

totals:
  completed: { observed: { add: [finished], distinct: true } }

terminal:
  completed: { stage: finished, observation: result }

observations:
  result: { dependency: database, query: "select true from results where job = $1::bigint" }

limits: { step: 90s, scenario: 3m, idle: 8s }
