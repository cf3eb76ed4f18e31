version: 1
name: store-counter
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  partner:
    protocol: http
    provide: stub
    routes: [{ on: "GET /balances/{job}", store: true }, { on: "PUT /balances/{job}", store: true }]
processes:
  worker:
    command: [python3, app.py, work]
    environment: { ORDERS: "${queue.orders.url}", PARTNER: "${partner.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
limits: { idle: 5s, observe: 1s }
