version: 1
name: pg-boss-credit

prepare:
  - command: [node, app.js, migrate]

dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: pg-boss }

processes:
  api:
    command: [node, app.js, api]
    listens: 3000
    ready_within: 1m
  worker:
    command: [node, app.js, worker]
    consumes: database
    environment: { VARIANT: "${env.VARIANT}" }
    ready_within: 1m

messages:
  submit: { process: api, request: "POST /credits", body: { id: "${message.key}" } }
