version: 1
name: tls

dependencies:
  database: { protocol: postgres, provide: external, url: "postgres://shop:pg%40secret@localhost:POSTGRES_PORT/postgres?sslmode=verify-full&sslrootcert=ca.pem" }
  cache: { protocol: redis, provide: external, url: "rediss://:redis-secret@localhost:REDIS_PORT", ca: ca.pem }
  queue:
    protocol: sqs
    provide: external
    url: https://localhost:AWS_PORT
    ca: ca.pem
    region: eu-north-1
    queues: { jobs: { dead_letter: { queue: dead, max_receives: 9 } }, dead: {} }
  bank:
    protocol: http
    provide: external
    url: https://localhost:BANK_PORT
    ca: self-signed.pem
    routes: [{ on: POST /charges, job: { body: $.id } }]

prepare:
  - command: [python3, app.py, "create table paid (job text)"]
    environment: { DATABASE_URL: "${database.url}?sslmode=verify-full" }

processes:
  worker:
    command: [python3, app.py]
    consumes: queue/jobs
    environment:
      DATABASE_URL: ${database.url}?sslmode=verify-full
      CACHE: ${cache.url}?ssl_ca_certs=${cache.ca}
      QUEUE: ${queue.url}
      BANK: ${bank.url}
    ready_within: 60s

messages:
  submit: { queue: queue/jobs, body: { id: "${message.uuid}" } }
  correlate: { queue: [{ body: $.id }], bank: [{ body: $.id }], database: any-bind, cache: any-value }

stages:
  begun: { process: worker, after: { dependency: cache, command: SET } }
  paid: { process: worker, after: { dependency: database, transaction: insert into paid } }

totals:
  paid:
    observed: { add: [paid] }
    reported: { dependency: database, query: select count(*) from paid }

terminal: { paid: { stage: paid } }

limits: { step: 90s, scenario: 3m, idle: 30s }
