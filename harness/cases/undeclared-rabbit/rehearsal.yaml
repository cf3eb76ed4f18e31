version: 1
name: undeclared-rabbit
dependencies:
  queue: { protocol: amqp, provide: embedded, queues: { orders: {} } }
processes:
  worker:
    command: [python3, app.py, work]
    environment: { AMQP_URL: "${queue.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
limits: { idle: 5s, observe: 1s }
