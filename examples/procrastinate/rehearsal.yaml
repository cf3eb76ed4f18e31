# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: procrastinate
dependencies:
  database: { protocol: postgres, provide: embedded, queues: { jobs: { uses: procrastinate } } }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, job: { body: $.job } }] }

prepare:
  - { command: [procrastinate, --app=app.app, schema, --apply], environment: { DATABASE_URL: "${database.url}", PYTHONPATH: "${root}" } }

processes:
  api:
    command: [python3, app.py]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
    ready: { http: / }
  worker:
    command: [procrastinate, --app=app.app, worker]
    environment: { DATABASE_URL: "${database.url}", SERVICE_URL: "${service.url}", PYTHONPATH: "${root}" }
    consumes: database/jobs

messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" }, job: { body: $.job } }
  correlate: { service: [{ body: $.job }] }

stages:
  finished: { process: worker, after: { dependency: database, row: finished, becomes: status = succeeded } }
terminal: { completed: { stage: finished } }
totals: { completed: { observed: { add: [finished], distinct: true } } }
limits: { step: 90s, scenario: 3m }
