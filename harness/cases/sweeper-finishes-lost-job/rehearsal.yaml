version: 1
name: shop
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  database: { protocol: postgres, provide: embedded }
prepare: [{ command: python3 worker.py migrate, environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: python3 worker.py work
    consumes: queue/orders
    environment: { ORDERS: "${queue.orders.url}", DATABASE_URL: "${database.url}", VARIANT: "${env.VARIANT}" }
messages:
  kinds:
    order: { submit: { queue: queue/orders, body: { id: "${message.key}" } } }
    sweep: { submit: { queue: queue/orders, body: { id: "${message.key}", sweep: true } } }
explore: { periodic: { sweep: 10m }, may_do_nothing: [sweep] }
