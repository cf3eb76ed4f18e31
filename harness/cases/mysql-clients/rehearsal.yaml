version: 1
name: clients
build:
  - command: go build -o worker-go worker.go
    environment: { GO111MODULE: "off", GOPATH: /usr/share/gocode, CGO_ENABLED: 0 }
dependencies:
  database:
    protocol: mysql
    provide: embedded
    address: [3306, db]
    queues:
      jobs: { table: jobs, waiting: "true", insert: "insert into jobs (body) values (?)" }
prepare: [[sh, -c, mariadb --no-defaults shop < schema.sql]]
processes:
  worker:
    command: [sh, -c, exec $$CLIENT]
    environment: { CLIENT: python3 worker.py pymysql, GO_ADDRESS: "${database.host}:${database.port}" }
    consumes: database/jobs
    ready_within: 1m
messages:
  submit: { queue: database/jobs, body: { id: "${message.key}", note: "it's \\ é" } }
stages:
  booking: { process: worker, after: { dependency: database, statement: insert into ledger } }
  booked: { process: worker, after: { dependency: database, transaction: insert into ledger } }
  deleting: { process: worker, before: { dependency: database, statement: delete from jobs } }
terminal:
  booked: { stage: booked }
totals:
  entries:
    observed: { add: [booked] }
    reported: { dependency: database, query: select count(*) from ledger }
