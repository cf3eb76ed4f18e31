version: 1
name: spring-amqp
prepare:
  - { command: java -jar target/extracted/shop.jar migrate, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  broker: { protocol: amqp, provide: embedded, address: "localhost:5672", uses: spring-amqp, queues: { ship-order: { dead_letter: ship-order-failed }, ship-order-failed: {} } }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  shop:
    command: java -jar target/extracted/shop.jar
    environment: { BROKEN: "1", SPRING_RABBITMQ_LISTENER_SIMPLE_CONCURRENCY: "2" }
    listens: 8080
    ready_within: 1m
    consumes: broker
messages:
  submit: { process: shop, request: POST /orders, body: { reference: "${message.key}" } }
