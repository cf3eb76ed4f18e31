version: 1
name: celery-5410
dependencies:
  broker: { protocol: amqp, provide: embedded, uses: celery }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  api:
    command: python3 app.py api
    environment: { AMQP_URL: "${broker.url}", PORT: "${port}" }
    listens: true
  worker:
    command: celery --app app worker --pool solo --without-mingle --without-gossip --without-heartbeat
    environment: { AMQP_URL: "${broker.url}", SERVICE_URL: "${service.url}" }
    consumes: broker
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
