# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: go-postgres
build:
  - command: go build -o target/worker main.go
    # Use the libraries that Debian installs, instead of downloading modules.
    environment: { GO111MODULE: "off", GOPATH: /usr/share/gocode, CGO_ENABLED: 0 }
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs:
        table: jobs
        waiting: not done
        insert: insert into jobs (order_id) values ($1::jsonb ->> 'order') returning id
  payments:
    protocol: http
    provide: stub
    routes: [{ on: POST /charges, idempotency: { header: Idempotency-Key } }]
processes:
  worker:
    command: [target/worker]
    consumes: database/jobs
    environment:
      BROKEN: 1
      DATABASE_URL: ${database.url}
      PGSSLMODE: disable
      PAYMENTS_URL: ${payments.url}
messages:
  submit: { queue: database/jobs, body: { order: "${message.key}" } }
