# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: parcels
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
prepare:
  - { command: [python3, worker.py, migrate], environment: { DATABASE_URL: "${database.url}" } }
processes:
  worker:
    command: [python3, worker.py]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", VARIANT: "${env.VARIANT}" }
    consumes: queue/orders
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }], database: any-bind }
