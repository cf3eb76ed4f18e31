# To see every key, run `rehearse help manifest`.
version: 1
name: demo

# `rehearse` provides these, and puts a proxy in front of each one.
dependencies:
  queue:
    protocol: sqs
    provide: embedded
    queues: { orders: { dead_letter: { queue: failed, max_receives: 3 } }, failed: {} }
  warehouse:
    protocol: http
    provide: stub
    routes:
      - { on: "PUT /shipments/*", write: true, reply: { status: 200 } }

# The system under test.
processes:
  worker:
    command: [python3, worker.py]
    consumes: queue/orders
    environment:
      SQS_URL: ${queue.url}
      QUEUE_URL: ${queue.orders.url}
      WAREHOUSE_URL: ${warehouse.url}

# The message that each test submits.
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
