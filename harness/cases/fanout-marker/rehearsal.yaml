version: 1
name: fanout-marker
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {}, billing: {}, mailing: {} } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", BILLING: "${queue.billing.url}", MAILING: "${queue.mailing.url}" }
    consumes: queue/orders
  bill:
    command: [python3, app.py, bill]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", BILLING: "${queue.billing.url}", MAILING: "${queue.mailing.url}" }
    consumes: queue/billing
  mail:
    command: [python3, app.py, mail]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", BILLING: "${queue.billing.url}", MAILING: "${queue.mailing.url}" }
    consumes: queue/mailing
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
