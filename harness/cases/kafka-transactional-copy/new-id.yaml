version: 1
name: transactional-copy
dependencies:
  broker:
    protocol: kafka
    provide: embedded
    queues: { payments: { group: billing }, receipts: { consumed: false } }
processes:
  worker:
    command: [python3, worker.py, --new-id]
    consumes: broker/payments
    environment: { KAFKA: "${broker.host}:${broker.port}" }
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}", amount: 10 } }
# Between the session timeout of 45 s and the transaction timeout of 60 s.
limits: { recovery: 55s }
