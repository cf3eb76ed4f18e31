version: 1
name: django-tasks
prepare:
  - { command: python3 shop.py, inputs: [] }
  - { command: python3 jobs.py migrate, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: django-tasks }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: python3 jobs.py serve
    listens: 8000
  worker:
    command: python3 jobs.py db_worker
    environment: { BROKEN: "1" }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
# The task of a dead worker never returns. The worker reconnects for each poll, so waiting longer is slow.
limits: { horizon: 2m }
