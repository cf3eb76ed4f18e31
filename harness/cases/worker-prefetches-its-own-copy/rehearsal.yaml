version: 1
name: worker-prefetches-its-own-copy
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  mail: { protocol: smtp, provide: stub }
processes:
  worker:
    command: [python3, app.py]
    environment: { ORDERS: "${queue.orders.url}", SMTP: "${mail.host}:${mail.port}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
