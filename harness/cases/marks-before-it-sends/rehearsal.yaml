# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: shipping
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {}, shipping: {} } }
prepare: [{ command: [python3, worker.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  taker:
    command: [python3, worker.py, take]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}" }
    consumes: queue/orders
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s
  sender:
    command: [python3, worker.py, send]
    environment: { DATABASE_URL: "${database.url}", SHIPPING: "${queue.shipping.url}", VARIANT: "${env.VARIANT}" }
    ready: { call: { dependency: database, statement: from outbox } }
    ready_within: 60s
  shipper:
    command: [python3, worker.py, ship]
    environment: { DATABASE_URL: "${database.url}", SHIPPING: "${queue.shipping.url}" }
    consumes: queue/shipping
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s
background:
  - { process: sender, dependency: database, statement: from outbox }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }], database: any-bind }
