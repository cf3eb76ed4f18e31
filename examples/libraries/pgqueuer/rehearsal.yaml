version: 1
name: pgqueuer
prepare:
  - { command: python3 shop.py, inputs: [] }
  - { command: "pgq --pg-dsn postgres://shop:shop@localhost:5432/shop install", inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: pgqueuer }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: python3 -c "import jobs; jobs.serve()"
    listens: 8000
  worker:
    command: python3 jobs.py
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
