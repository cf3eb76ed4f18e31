version: 1
name: db-scheduler-802
prepare:
  - { command: java -jar target/billing.jar migrate, inputs: [] }
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: db-scheduler }
processes:
  billing:
    command: java -jar target/billing.jar
    listens: 8080
    consumes: database
messages:
  submit: { process: billing, request: "POST /subscriptions/${message.key}" }
# The bug is in the library's recovery. With this limit, the harness does not release the task itself.
limits: { recovery: 10m }
