# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: procrastinate
dependencies:
  database: { protocol: postgres, provide: embedded, uses: procrastinate }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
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
    consumes: database
messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" } }
stages:
  finished: { process: worker, after: { dependency: database, queue: jobs, row: finished, becomes: status = succeeded } }
terminal: { completed: { stage: finished } }
totals: { completed: { observed: { add: [finished], distinct: true } } }
limits: { step: 90s, scenario: 3m }
