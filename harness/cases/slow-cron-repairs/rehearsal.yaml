version: 1
name: slow-cron-repairs
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: taken } } }
  pay: { protocol: http, provide: stub, address: pay.example.com, routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }] }
prepare: [{ command: [psql, "${database.url}", -c, "create table orders (id text primary key, paid bool default false)"] }]
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
limits: { idle: 5s, observe: 2s, horizon: 35m }
