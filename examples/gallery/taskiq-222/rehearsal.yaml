version: 1
name: taskiq-222
dependencies:
  broker: { protocol: amqp, provide: embedded, queues: { taskiq: {} } }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  api:
    command: python3 app.py api
    environment: { AMQP_URL: "${broker.url}", PORT: "${port}" }
    listens: true
  worker:
    command: python3 -m taskiq worker app:broker --workers 1
    environment: { AMQP_URL: "${broker.url}", SERVICE_URL: "${service.url}" }
    consumes: broker
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
