version: 1
name: hour-long-lease
prepare: [{ command: [python3, worker.py, prepare], environment: { DATABASE_URL: "${database.url}" } }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  shop: { protocol: http, provide: stub, routes: [{ on: "PUT /orders/{job}" }] }
processes:
  worker:
    command: [python3, worker.py, work]
    environment: &env { DATABASE_URL: "${database.url}", SHOP_URL: "${shop.url}", NO_SWEEPER: "" }
messages:
  submit: { command: [python3, worker.py, submit, "${message.key}"], environment: *env }
stages:
  paid: { process: worker, after: { dependency: shop, request: "PUT /orders/{job}" } }
  done: { process: worker, after: { dependency: database, statement: "set state = 'done'" } }
terminal: { completed: { stage: done } }
background: { settle: 1s }
observations:
  evictions: { dependency: database, query: "select count(*)::text from evictions where $1::text is not null" }
