version: 1
name: shop
dependencies:
  queue: { protocol: postgres, provide: embedded, queues: { orders: { table: jobs, waiting: "state = 'new'" } } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /parcels }] }
prepare: [{ command: python3 app.py migrate, environment: { QUEUE: table, URL: "", DATABASE_URL: "${queue.url}" } }]
processes:
  api:
    command: python3 app.py api
    listens: true
    environment: { PORT: "${port}", QUEUE: table, URL: "", DATABASE_URL: "${queue.url}" }
  worker:
    command: python3 app.py table
    consumes: queue/orders
    environment: { PARTNER: "${partner.url}", QUEUE: table, URL: "", DATABASE_URL: "${queue.url}" }
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
