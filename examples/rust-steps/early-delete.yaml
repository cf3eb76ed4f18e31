# yaml-language-server: $schema=../../docs/manifest.schema.json
# The same worker with its bug turned on. An exploration needs no stages or totals.
version: 1
name: parcels

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }

prepare:
  - { command: [packer, migrate], environment: { DATABASE_URL: "${database.url}" } }

processes:
  worker:
    command: [packer]
    consumes: queue/orders
    environment:
      DATABASE_URL: ${database.url}
      SQS_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.orders.url}
      DELETE_FIRST: "yes"

messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }

limits: { observe: 200ms }
