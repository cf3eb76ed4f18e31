version: 1
name: faults
dependencies:
  database:
    protocol: mysql
    provide: embedded
    address: db
    queues:
      jobs:
        table: jobs
        waiting: claimed_at is null
        in_flight: claimed_at is not null
        insert: insert into jobs (body) values (?)
        expire: update jobs set claimed_at = null where id = ?
prepare:
  - { command: python3 worker.py migrate, environment: { ENGINE: InnoDB }, inputs: [worker.py] }
processes:
  worker: { command: python3 worker.py, consumes: database/jobs, restart: { after: 200ms } }
messages:
  submit: { queue: database/jobs, body: { id: "${message.key}" } }
stages:
  booked: { process: worker, after: { dependency: database, transaction: insert into ledger } }
terminal:
  booked: { stage: booked }
totals:
  entries:
    observed: { add: [booked] }
    reported: { dependency: database, query: select count(*) from entries }
