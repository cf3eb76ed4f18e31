# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: receipts
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  mail: { protocol: smtp, provide: stub, tls: true }
prepare:
  - { command: [python3, worker.py, migrate], environment: { DATABASE_URL: "${database.url}" } }
processes:
  worker:
    command: [python3, worker.py]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", SMTP: "${mail.host}:${mail.port}", VARIANT: "${env.VARIANT}" }
    consumes: queue/orders
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }], database: any-bind, mail: [{ body: $.subject }] }
limits: { observe: 0s }
