# yaml-language-server: $schema=../../docs/manifest.schema.json
version: 1
name: parcels

dependencies:
  database: { protocol: postgres, provide: embedded }
  queue:
    protocol: sqs
    provide: embedded
    queues:
      orders: { dead_letter: { queue: dead, max_receives: 3 } }
      dead: {}

prepare:
  - { command: [packer, migrate], environment: { DATABASE_URL: "${database.url}" } }

settings:
  early delete: { default: "no", doc: Whether the worker deletes a message before it packs the parcel. }

processes:
  worker:
    command: [packer]
    consumes: queue/orders
    environment:
      DATABASE_URL: ${database.url}
      SQS_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.orders.url}
      DELETE_FIRST: ${setting.early delete}
    ready: { call: { dependency: queue, action: ReceiveMessage } }

messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }], database: any-bind }

stages:
  packing:
    process: worker
    before: { dependency: database, statement: insert into parcels }
  packed:
    process: worker
    after: { dependency: database, transaction: insert into parcels }

totals:
  parcels:
    observed: { add: [packed] }
    reported: { dependency: database, query: select count(*) from parcels }

terminal:
  completed: { stage: packed }

limits: { observe: 200ms }
