# Uses the new spelling of every renamed key. Each of those keys must start its own line.
version: 1
name: shop
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs:
        table: jobs
        waiting: status = 'new'
        in_flight: status = 'taken'
        insert: insert into jobs (body) values ($1::jsonb) returning id
  queue:
    protocol: sqs
    provide: embedded
    queues:
      orders:
        dead_letter:
          queue: dead
          max_receives: 5
          extra_receives: 2
      dead: {}
processes:
  worker:
    command: [sh]
    environment: { DATABASE_URL: "${database.url}", QUEUE_URL: "${queue.url}" }
    consumes: [queue/orders, database/jobs]
messages:
  submit: { queue: queue/orders, body: { id: "${message.uuid}" } }
  correlate:
    queue: [{ body: $.id }]
stages:
  packed: { process: worker, after: { dependency: database, transaction: insert into parcels } }
  audited: { process: worker, after: { dependency: database, transaction: insert into audit } }
  held: { process: worker, after: { dependency: database, transaction: insert into held } }
  split:
    process: worker
    after: { dependency: queue, action: SendMessage }
    capture: { part: { body: $.part } }
    creates: part
  paused:
    process: worker
    after: { dependency: database, transaction: update gate }
    global: true
totals:
  packed:
    observed: { add: [packed] }
    reported: { dependency: database, query: select count(*) from parcels }
observations:
  state: { dependency: database, query: select state from parcels where id = $1 }
terminal:
  packed:
    stage: packed
    observation: state
    expected: packed
    subscriber: queue/orders
  audited: { stage: audited, subscriber: database/jobs }
parked: [held]
attempts:
  exhausted:
    terminal: packed
    limit: 3
    counted: state
consumption:
  process: worker
  mode: { dependency: database, query: select mode from gate }
  orphaned_attempts: { dependency: database, query: select count(*) from attempts }
  in_flight: 2
  normal: open
  paused_modes: [stopped]
mutants:
  environment: { MUTANT: "${mutant}" }
  named:
    early:
      description: Deletes the message before the commit.
      environment: { EARLY: "${mutant}" }
limits:
  idle: 7s
  observe: 1s
  visibility: 9m
