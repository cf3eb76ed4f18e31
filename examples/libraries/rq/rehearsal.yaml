version: 1
name: rq
prepare:
  - { command: python3 shop.py, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: rq }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: python3 -c "import jobs; jobs.serve()"
    listens: 8000
  worker:
    command: rq worker --with-scheduler
    consumes: redis
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
