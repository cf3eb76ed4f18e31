# yaml-language-server: $schema=../../../../docs/manifest.schema.json
# A minimal manifest of the order desk, for `rehearse explore`.
version: 1
name: order-desk
dependencies:
  db: { protocol: postgres, provide: embedded }
  sqs: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  catalog: { protocol: http, provide: stub, routes: [{ on: "GET /articles/{message}/prices", reply: { status: 200, body: message } }] }
  carrier: { protocol: http, provide: stub, routes: [{ on: POST /parcels, job: { header: X-Order }, idempotency: { header: Idempotency-Key }, reply: { status: 201 } }] }
prepare: [{ command: [python3, -m, desk, migrate], environment: { DESK_DATABASE: "${db.url}" } }]
processes:
  counter:
    command: [python3, -m, desk, counter]
    environment: { DESK_DATABASE: "${db.url}", DESK_PORT: "${port}" }
    listens: true
    ready: { http: /alive }
  runner:
    command: [python3, -m, desk, runner]
    environment: { DESK_DATABASE: "${db.url}", DESK_QUEUE_SERVER: "${sqs.url}", DESK_QUEUE: "${sqs.orders.url}" }
    ready: { call: { dependency: db, statement: from dispatches } }
  packer:
    command: [python3, -m, desk, packer]
    environment: { DESK_DATABASE: "${db.url}", DESK_QUEUE_SERVER: "${sqs.url}", DESK_QUEUE: "${sqs.orders.url}", DESK_CATALOG: "${catalog.url}", DESK_CARRIER: "${carrier.url}" }
    ready: { call: { dependency: sqs, action: ReceiveMessage } }
background: [{ process: runner, dependency: db, statement: from dispatches }]
messages:
  submit: { process: counter, request: POST /orders, headers: { X-Ticket: "${message.key}" }, body: { article: "${message.name}" }, job: { body: $.order.number } }
  correlate: { sqs: [{ body: $.number }], db: any-bind, catalog: [{ path: message }], carrier: [{ header: X-Order }] }
  kinds: { plain: { content: articles/plain.txt, type: text/plain } }
explore: { ignore: [tries] }
