version: 1
name: recurring-job-repairs-late
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {}, sweeps: {} } }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}" }
    consumes: queue/orders
  sweeper:
    command: [python3, app.py, sweep]
    environment: { DATABASE_URL: "${database.url}", SWEEPS: "${queue.sweeps.url}", VARIANT: "${env.VARIANT}" }
    consumes: queue/sweeps
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
