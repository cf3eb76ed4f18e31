version: 1
name: submit-command-races
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, queues: { jobs: { list: jobs, processing: taken } } }
prepare:
  - command: [psql, "${database.url}", -c, "create table orders (id text primary key); create table stock as select 10 as copies"]
processes:
  worker: { command: python3 shop.py, consumes: redis/jobs }
messages:
  submit: { command: [python3, shop.py, "${message.key}"] }
