version: 1
name: laravel
prepare:
  - { command: psql -h localhost -f schema.sql, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: laravel }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: php -S 127.0.0.1:8000 api.php
    listens: 8000
  worker:
    command: php worker.php
    environment: { BROKEN: "1" }
    consumes: redis
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
