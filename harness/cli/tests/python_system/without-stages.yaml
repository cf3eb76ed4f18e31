# yaml-language-server: $schema=../../../../docs/manifest.schema.json
# As much of the order desk as exploring needs.
version: 1
name: order-desk
dependencies:
  books: { protocol: postgres, provide: embedded }
  belt: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  catalogue: { protocol: http, provide: stub, routes: [{ on: "GET /articles/{message}/prices", reply: { status: 200, body: message } }] }
  carrier: { protocol: http, provide: stub, routes: [{ on: POST /parcels, job: { header: X-Order }, idempotency: { header: Idempotency-Key }, reply: { status: 201 } }] }
prepare: [{ command: [python3, -m, desk, lay-out], environment: { DESK_DATABASE: "${books.url}" } }]
processes:
  counter:
    command: [python3, -m, desk, counter]
    environment: { DESK_DATABASE: "${books.url}", DESK_PORT: "${port}" }
    listens: true
    ready: { http: /alive }
  runner:
    command: [python3, -m, desk, runner]
    environment: { DESK_DATABASE: "${books.url}", DESK_QUEUE_SERVER: "${belt.url}", DESK_QUEUE: "${belt.orders.url}" }
    ready: { call: { dependency: books, statement: from dispatches } }
  packer:
    command: [python3, -m, desk, packer]
    environment: { DESK_DATABASE: "${books.url}", DESK_QUEUE_SERVER: "${belt.url}", DESK_QUEUE: "${belt.orders.url}", DESK_CATALOGUE: "${catalogue.url}", DESK_CARRIER: "${carrier.url}" }
    ready: { call: { dependency: belt, action: ReceiveMessage } }
background: [{ process: runner, dependency: books, statement: from dispatches }]
messages:
  submit: { process: counter, request: POST /orders, headers: { X-Ticket: "${message.key}" }, body: { article: "${message.name}" }, job: { body: $.order.number } }
  correlate: { belt: [{ body: $.number }], books: any-bind, catalogue: [{ path: message }], carrier: [{ header: X-Order }] }
  kinds: { plain: { content: articles/plain.txt, type: text/plain } }
explore: { ignore: [tries] }
