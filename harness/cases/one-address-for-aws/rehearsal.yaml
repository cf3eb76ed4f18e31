version: 1
name: local
dependencies:
  queue: { protocol: sqs, provide: embedded, address: 4566, queues: { orders: {} } }
processes:
  worker:
    command: python3 worker.py
    consumes: queue/orders
    environment: { TOPIC: "${env.TOPIC}" }
    ready_within: 1m
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
