version: 1
name: limits
dependencies:
  broker: { protocol: kafka, provide: embedded, queues: { payments: { group: billing } } }
processes:
  worker:
    command: [python3, worker.py, plain]
    consumes: broker/payments
    environment: { KAFKA: "${broker.host}:${broker.port}" }
messages:
  submit: { queue: broker/payments, key: "${message.key}", body: { id: "${message.key}" } }
