version: 1
name: rival-computes-longer
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: taken } } }
prepare: [{ command: [psql, "${database.url}", -c, "create table stock as select 10 as copies"] }]
processes:
  worker: { command: python3 worker.py, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
