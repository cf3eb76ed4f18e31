version: 1
name: app
prepare: [psql -h localhost -U shop -f schema.sql shop]
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: db-scheduler }
processes:
  app:
    command: [java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", -cp, "target/classes:target/dependency/*", shop.Shop]
    listens: 8080
    ready_within: 1m
    consumes: database
    environment: { BUG: lost-update, DELAY: 600 }
messages:
  submit: { process: app, request: "POST /orders/${message.key}" }
