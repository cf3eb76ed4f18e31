# yaml-language-server: $schema=../../docs/manifest.schema.json
# The same worker with a courier and a dead-letter queue, for the five acceptance tests.
version: 1
name: parcels

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue:
    protocol: sqs
    provide: embedded
    queues:
      orders: { dead_letter: { queue: dead, max_receives: "${setting.attempt limit}" } }
      dead: {}
  courier:
    protocol: http
    provide: stub
    routes:
      - { on: POST /bookings, job: { body: $.id }, idempotency: { header: Idempotency-Key } }
      - { on: GET /health }

prepare:
  - { command: [packer, migrate], environment: { DATABASE_URL: "${database.url}" } }

settings:
  attempt limit: { default: 3 }

processes:
  worker:
    command: [packer]
    consumes: queue/orders
    environment:
      DATABASE_URL: ${database.url}
      SQS_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.orders.url}
      COURIER_URL: ${courier.url}
      DELETE_FIRST: "no"
    ready: { call: { dependency: queue, action: ReceiveMessage } }

messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }], database: any-bind, courier: [{ body: $.id }] }

stages:
  booked: { process: worker, after: { dependency: courier, request: POST /bookings } }
  packed: { process: worker, after: { dependency: database, transaction: insert into parcels } }

terminal:
  done: { stage: packed }
