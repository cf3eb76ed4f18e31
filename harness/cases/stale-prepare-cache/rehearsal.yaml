version: 1
name: shop
dependencies:
  db: { protocol: postgres, provide: embedded, address: db }
  redis: { protocol: redis, provide: embedded, address: redis, queues: { jobs: { list: jobs, processing: busy } } }
  pay: { protocol: http, provide: stub, address: pay, routes: [{ on: PUT /charges/*, reply: { body: { text: '{"status": "paid"}' } } }] }
prepare: [{ command: python3 migrate.py, inputs: [] }]
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
limits: { horizon: 1m, observe: 1s }
