version: 1
name: jobrunr
prepare:
  - { command: java -jar target/shop.jar migrate, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: jobrunr }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  shop:
    command: java -jar target/shop.jar
    environment: { BROKEN: "1" }
    listens: 8080
    consumes: database
messages:
  submit: { process: shop, request: POST /orders, body: { reference: "${message.key}" } }
