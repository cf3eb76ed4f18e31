version: 1
name: dbos
prepare:
  - { command: python3 shop.py, inputs: [] }
  - { command: dbos migrate --sys-db-url postgresql://shop:shop@localhost/shop, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: dbos }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: python3 jobs.py
    environment: { BROKEN: "1" }
    listens: 8000
    ready_within: 1m
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
# DBOS polls all the time, so a long search for late work is slow.
limits: { horizon: 2m }
