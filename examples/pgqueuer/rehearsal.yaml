# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: pgqueuer
dependencies:
  database: { protocol: postgres, provide: embedded, uses: pgqueuer }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
prepare:
  - { command: [pgq, install], environment: { PGDSN: "${database.url}" } }
processes:
  api:
    command: [python3, app.py, api]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", SERVICE_URL: "${service.url}" }
    consumes: database
messages:
  submit: { process: api, request: POST /jobs, body: { name: "${message.name}" } }
stages:
  finished: { process: worker, after: { dependency: database, row: finished } }
terminal: { completed: { stage: finished } }
totals: { completed: { observed: { add: [finished], distinct: true } } }
limits: { step: 90s, scenario: 3m }
