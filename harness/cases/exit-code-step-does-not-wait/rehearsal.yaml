version: 1
name: charges
dependencies:
  queue:
    protocol: sqs
    provide: embedded
    queues:
      orders: { dead_letter: { queue: orders-dead, max_receives: 3 } }
      orders-dead: {}
  provider:
    protocol: http
    provide: stub
    routes:
      - on: POST /charges
        job: { body: $.id }
        idempotency: { header: Idempotency-Key }
        reply: { status: 201 }
processes:
  worker:
    command: python3 charges.py
    consumes: queue/orders
    environment:
      SQS: ${queue.url}
      ORDERS: ${queue.orders.url}
      PROVIDER: ${provider.url}
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
stages:
  charged: { process: worker, after: { dependency: provider, request: POST /charges } }
terminal:
  paid: { stage: charged }
