version: 1
name: aio-pika-577
dependencies:
  broker: { protocol: amqp, provide: embedded, uses: aio-pika, queues: { orders: {} } }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
processes:
  worker:
    command: python3 app.py
    environment: { AMQP_URL: "${broker.url}", SERVICE_URL: "${service.url}" }
    consumes: broker
messages:
  submit: { queue: broker/orders, body: { order: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
