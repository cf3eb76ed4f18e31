# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: hard-coded
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  hook:
    protocol: http
    provide: stub
    address: hook.example
    routes: [{ on: POST /events, job: { body: $.order }, idempotency: { header: Idempotency-Key } }]
prepare:
  - command: [python3, app.py, migrate, "http://hook.example/events"]
    environment: { DATABASE_URL: "${database.url}" }
processes:
  worker:
    command: [python3, app.py]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", VARIANT: "${env.VARIANT}" }
    consumes: queue/orders
    ready_within: 60s
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }], hook: [{ body: $.order }] }
stages:
  notified: { process: worker, after: { dependency: hook, request: POST /events } }
limits: { observe: 300ms }
