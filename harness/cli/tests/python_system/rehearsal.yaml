# yaml-language-server: $schema=../../../../docs/manifest.schema.json
# An order desk in Python. The harness knows it by this file alone.
version: 1
name: order-desk

dependencies:
  books:
    protocol: postgres
    provide: embedded
  belt:
    protocol: sqs
    provide: embedded
    queues:
      orders:
        attributes: { VisibilityTimeout: 30 }
        dead_letter: { queue: orders-given-up, max_receives: 10 }
      orders-given-up: {}
  catalogue:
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
  - command: [python3, -m, desk, lay-out]
    environment: { DESK_DATABASE: "${books.url}" }

settings:
  patience: { default: 3, doc: Tries of an order before it is set aside. }

processes:
  counter:
    command: [python3, -m, desk, counter]
    environment:
      DESK_DATABASE: ${books.url}
      DESK_PORT: ${port}
    listens: true
    ready: { http: /alive }
  runner:
    command: [python3, -m, desk, runner]
    environment:
      DESK_DATABASE: ${books.url}
      DESK_QUEUE_SERVER: ${belt.url}
      DESK_QUEUE: ${belt.orders.url}
    ready: { call: { dependency: books, statement: from dispatches } }
  packer:
    command: [python3, -m, desk, packer]
    consumes: belt/orders
    environment:
      DESK_DATABASE: ${books.url}
      DESK_QUEUE_SERVER: ${belt.url}
      DESK_QUEUE: ${belt.orders.url}
      DESK_CATALOGUE: ${catalogue.url}
      DESK_CARRIER: ${carrier.url}
      DESK_PATIENCE: ${setting.patience}
      DESK_STAGES: ${checkpoint.url}
    ready: { call: { dependency: belt, action: ReceiveMessage } }

background:
  - { process: runner, dependency: books, statement: from dispatches }

messages:
  submit:
    process: counter
    request: POST /orders
    headers: { X-Ticket: "${message.key}" }
    body: { article: "${message.name}" }
    job: { body: $.order.number }
  # Order numbers and the numbers of tries are both 1, 2, 3 …: which one is meant has to be said.
  correlate:
    belt: [{ body: $.number }]
    books:
      - { statement: insert into orders, bind: 1 } # the ticket
      - { statement: insert into tries, bind: 1 }
      - { statement: set began = true, bind: 1 }
      - { statement: insert into parcels, bind: 1 }
      - { statement: insert into invoices, bind: 1 }
      - { statement: insert into set_aside, bind: 1 }
      - { statement: update dispatches, bind: 1 }
      - { statement: insert into dispatches, bind: 1 }
    catalogue: [{ path: message }]
    carrier: [{ header: X-Order }]
  kinds:
    plain: { content: articles/plain.txt, type: text/plain }
    endless: { content: articles/endless.txt, type: text/plain, kills: packer }

stages:
  handed-in:
    process: counter
    after: { dependency: books, transaction: insert into orders }
  noted:
    process: packer
    after: { dependency: books, transaction: insert into tries }
  begun:
    process: packer
    after: { dependency: books, transaction: set began = true }
  pricing:
    process: packer
    checkpoint: pricing
  invoiced:
    process: packer
    after: { dependency: books, transaction: insert into invoices }
  laid-by:
    process: packer
    after: { dependency: books, transaction: insert into set_aside }
    capture: { reason: { statement: insert into set_aside, bind: 2 } }

totals:
  tries begun:
    observed: { add: [begun] }
    reported: { dependency: books, query: select count(*) from tries where began }
  tries held against an order:
    reported: { dependency: books, query: select count(*) from tries where held_against }
  invoices:
    observed: { add: [invoiced], distinct: true }
    reported: { dependency: books, query: select count(*) from invoices }
  set aside:
    observed: { add: [laid-by], distinct: true, by: reason }
    labels: [too many tries, carrier did not answer]
    reported: { dependency: books, query: "select reason, count(*) from set_aside group by reason" }

terminal:
  invoiced: { stage: invoiced, requires_write: true }
  set aside: { stage: laid-by }

attempts:
  started: tries begun
  exhausted:
    terminal: set aside
    by: reason
    label: too many tries
    limit: ${setting.patience}
    counted: tries on record
    content: article set aside
    last_stage: furthest point

operator:
  show:
    command: [python3, -m, desk, show, "${message.job}"]
    environment: { DESK_DATABASE: "${books.url}" }

observations:
  state: { dependency: books, query: "select state from orders where number = $1::bigint" }
  article set aside: { operator: show, path: $.article, base64: true }
  note set aside: { operator: show, path: $.note, base64: true }
  tries on record: { operator: show, path: $.tries }
  furthest point: { operator: show, path: $.reached }

# Each question to the desk starts Python anew: seven seconds on a crowded machine, and a scenario asks twenty.
limits: { step: 60s, scenario: 5m, idle: 60s }

# A try after a death is one more row; a call to the carrier that nobody answered is for a person.
explore:
  allowed: [set aside]
  ignore: [tries]
