version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: [11093, redis], queues: { jobs: { list: jobs, processing: busy } } }
  payments: { protocol: http, provide: stub, address: pay.example, routes: [{ on: POST /charges }] }
processes:
  api: { command: ./shop serve, listens: 11094 }
  worker: { command: ./shop work, consumes: redis/jobs }
messages:
  submit: { process: api, request: POST /orders, form: { id: "${message.key}" } }
