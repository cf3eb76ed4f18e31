version: 1
name: good-job

prepare:
  - command: bin/rails db:schema:load db:seed
    environment: { RAILS_ENV: production }
    inputs: []

dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: good-job }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }

processes:
  web:
    command: bin/rails server
    environment: { RAILS_ENV: production }
    listens: 3000
    ready_within: 1m
  worker:
    command: bundle exec good_job start
    environment: { RAILS_ENV: production, BROKEN: "1" }
    ready_within: 1m
    consumes: database

messages:
  submit: { process: web, request: POST /orders, body: { reference: "${message.key}" } }
