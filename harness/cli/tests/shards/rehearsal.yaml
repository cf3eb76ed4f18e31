# yaml-language-server: $schema=../../../../docs/manifest.schema.json
version: 1
name: labels
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  carrier:
    protocol: http
    provide: stub
    routes:
      - on: POST /labels
        write: true
        job: { body: $.id }
        idempotency: { header: Idempotency-Key }
        reply: { status: 201 }
processes:
  worker:
    command: [python3, worker.py]
    environment: { ORDERS: "${queue.orders.url}", CARRIER: "${carrier.url}", VARIANT: fixed }
    consumes: queue/orders
    ready: { call: { dependency: queue, action: ReceiveMessage } }
    ready_within: 60s
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }], carrier: [{ body: $.id }] }
stages:
  labeled: { process: worker, after: { dependency: carrier, request: POST /labels } }
totals:
  labeled: { observed: { add: [labeled], distinct: true } }
terminal:
  labeled: { stage: labeled }
