version: 1
name: orders
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, uses: bullmq, queues: { orders: {} } }
  partner:
    protocol: http
    provide: stub
    address: partner.example.com
    routes: [{ on: "POST /*", idempotency: { header: Idempotency-Key } }]
processes:
  api: { command: node app.js api, listens: 3000, environment: { VARIANT: "${env.VARIANT}" }, ready_within: 1m }
  worker: { command: node app.js worker, consumes: redis, ready_within: 1m }
messages:
  submit: { process: api, request: POST /orders, body: { id: "${message.key}" } }
