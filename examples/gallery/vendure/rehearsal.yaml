version: 1
name: vendure
dependencies:
  database:
    protocol: postgres
    provide: embedded
    address: 5432
    queues:
      job_record: { table: job_record, waiting: "state in ('PENDING', 'RETRYING')", in_flight: "state = 'RUNNING'" }
  mail: { protocol: smtp, provide: stub, address: 1025 }
prepare:
  - command: node migrate.js
    environment: &all { VENDURE_DISABLE_TELEMETRY: "true" }
    inputs: []
processes:
  server: { command: node server.js, environment: *all, listens: 3000, ready_within: 1m }
  worker: { command: node worker.js, environment: *all, consumes: database/job_record, ready_within: 1m }
messages:
  submit:
    process: server
    request: POST /shop-api
    body:
      query: 'mutation { registerCustomerAccount(input: {emailAddress: "${message.uuid}@shop.test"}) { __typename } }'
explore:
  ignore: [job_record.attempts, job_record.error]
