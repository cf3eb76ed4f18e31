# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: values

dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs: { table: jobs, waiting: state = 'new', in_flight: state = 'taken', where: name <> 'sweep' }

prepare:
  - { command: [python3, -m, kit.table_jobs], environment: { DATABASE_URL: "${database.url}" } }

processes:
  api:
    command: [python3, app.py, api]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
    ready_within: 60s
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}" }
    consumes: database/jobs
    ready_within: 60s

messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" }, job: { body: $.job } }

stages:
  failing:
    process: worker
    before: { dependency: database, statement: set state = ended.state }
    capture: { state: { statement: set state = ended.state, bind: 2 } }
    when: { state: failed }
  done:
    process: worker
    after: { dependency: database, transaction: update jobs }
    capture: { state: { column: state } }
    when: { state: done }
  failed:
    process: worker
    after: { dependency: database, row: finished }
    capture: { state: { column: state } }
    when: { state: failed }
  swept: { process: worker, global: true, after: { dependency: database, transaction: insert into jobs } }

totals:
  by bind: { observed: { add: [failing] } }
  by reply: { observed: { add: [done], distinct: true } }
  by row: { observed: { add: [failed] } }
  sweeps: { observed: { add: [swept] } }
  swept messages: { observed: { add: [swept], distinct: true } }

terminal:
  done: { stage: done }
  failed: { stage: failed }

limits: { step: 90s, scenario: 3m, idle: 30s }
