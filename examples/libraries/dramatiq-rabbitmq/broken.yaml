version: 1
name: dramatiq-rabbitmq
prepare:
  - { command: python3 shop.py, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  broker: { protocol: amqp, provide: embedded, address: "localhost:5672", uses: dramatiq }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: python3 -c "import jobs; jobs.serve()"
    listens: 8000
  worker:
    command: dramatiq jobs --processes 1
    environment: { BROKEN: "1" }
    consumes: broker
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
