version: 1
name: procrastinate
prepare:
  - { command: python3 shop.py, inputs: [] }
  - { command: python3 -m procrastinate --app jobs.app schema --apply, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: procrastinate }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: python3 -c "import jobs; jobs.serve()"
    listens: 8000
  worker:
    command: python3 -m procrastinate --app jobs.app worker
    environment: { BROKEN: "1" }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
