# yaml-language-server: $schema=../../../../docs/manifest.schema.json
# An order desk written in Python. See README.md.
version: 1
name: order-desk

dependencies:
  db:
    protocol: postgres
    provide: embedded
  sqs:
    protocol: sqs
    provide: embedded
    queues:
      orders:
        attributes: { VisibilityTimeout: 30 }
        dead_letter: { queue: orders-dead, max_receives: 10 }
      orders-dead: {}
  catalog:
    protocol: http
    provide: stub
    routes:
      - { on: "GET /articles/{message}/prices", reply: { status: 200, body: message } }
  carrier:
    protocol: http
    provide: stub
    routes:
      - { on: POST /parcels, write: true, job: { header: X-Order }, reply: { status: 201 } }

prepare:
  - command: [python3, -m, desk, migrate]
    environment: { DESK_DATABASE: "${db.url}" }

settings:
  try limit: { default: 3, doc: The number of failed tries before an order is set aside. }

processes:
  counter:
    command: [python3, -m, desk, counter]
    environment:
      DESK_DATABASE: ${db.url}
      DESK_PORT: ${port}
    listens: true
    ready: { http: /alive }
  runner:
    command: [python3, -m, desk, runner]
    environment:
      DESK_DATABASE: ${db.url}
      DESK_QUEUE_SERVER: ${sqs.url}
      DESK_QUEUE: ${sqs.orders.url}
    ready: { call: { dependency: db, statement: from dispatches } }
  packer:
    command: [python3, -m, desk, packer]
    consumes: sqs/orders
    environment:
      DESK_DATABASE: ${db.url}
      DESK_QUEUE_SERVER: ${sqs.url}
      DESK_QUEUE: ${sqs.orders.url}
      DESK_CATALOG: ${catalog.url}
      DESK_CARRIER: ${carrier.url}
      DESK_MAX_TRIES: ${setting.try limit}
      DESK_STAGES: ${checkpoint.url}
    ready: { call: { dependency: sqs, action: ReceiveMessage } }

background:
  - { process: runner, dependency: db, statement: from dispatches }

messages:
  submit:
    process: counter
    request: POST /orders
    headers: { X-Ticket: "${message.key}" }
    body: { article: "${message.name}" }
    job: { body: $.order.number }
  # Order numbers and try IDs both count from 1, so each selector must name the exact parameter.
  correlate:
    sqs: [{ body: $.number }]
    db:
      - { statement: insert into orders, bind: 1 } # the ticket
      - { statement: insert into tries, bind: 1 }
      - { statement: set began = true, bind: 1 }
      - { statement: insert into parcels, bind: 1 }
      - { statement: insert into invoices, bind: 1 }
      - { statement: insert into set_aside, bind: 1 }
      - { statement: update dispatches, bind: 1 }
      - { statement: insert into dispatches, bind: 1 }
    catalog: [{ path: message }]
    carrier: [{ header: X-Order }]
  kinds:
    plain: { content: articles/plain.txt, type: text/plain }
    endless: { content: articles/endless.txt, type: text/plain, kills: packer }

stages:
  placed:
    process: counter
    after: { dependency: db, transaction: insert into orders }
  recorded:
    process: packer
    after: { dependency: db, transaction: insert into tries }
  started:
    process: packer
    after: { dependency: db, transaction: set began = true }
  pricing:
    process: packer
    checkpoint: pricing
  invoiced:
    process: packer
    after: { dependency: db, transaction: insert into invoices }
  set-aside:
    process: packer
    after: { dependency: db, transaction: insert into set_aside }
    capture: { reason: { statement: insert into set_aside, bind: 2 } }

totals:
  tries started:
    observed: { add: [started] }
    reported: { dependency: db, query: select count(*) from tries where began }
  failed tries:
    reported: { dependency: db, query: select count(*) from tries where counted }
  invoices:
    observed: { add: [invoiced], distinct: true }
    reported: { dependency: db, query: select count(*) from invoices }
  set aside:
    observed: { add: [set-aside], distinct: true, by: reason }
    labels: [too many tries, carrier did not answer]
    reported: { dependency: db, query: "select reason, count(*) from set_aside group by reason" }

terminal:
  invoiced: { stage: invoiced, requires_write: true }
  set aside: { stage: set-aside }

attempts:
  started: tries started
  exhausted:
    terminal: set aside
    by: reason
    label: too many tries
    limit: ${setting.try limit}
    counted: stored try count
    content: stored article
    last_stage: last stage

operator:
  show:
    command: [python3, -m, desk, show, "${message.job}"]
    environment: { DESK_DATABASE: "${db.url}" }

observations:
  state: { dependency: db, query: "select state from orders where number = $1::bigint" }
  stored article: { operator: show, path: $.article, base64: true }
  stored body: { operator: show, path: $.body, base64: true }
  stored try count: { operator: show, path: $.tries }
  last stage: { operator: show, path: $.reached }

# Each operator command starts Python, which can take 7s on a busy machine. A scenario runs about 20.
limits: { step: 60s, scenario: 5m, idle: 60s }

# A crash adds a row to `tries`. An order with an unanswered carrier request is set aside for review.
explore:
  allowed: [set aside]
  ignore: [tries]
