version: 1
name: sidekiq

prepare:
  - command: bin/rails db:schema:load db:seed
    environment: { RAILS_ENV: production }
    inputs: []

dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: sidekiq }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }

processes:
  web:
    command: bin/rails server
    environment: { RAILS_ENV: production }
    listens: 3000
    ready_within: 1m
  worker:
    command: bundle exec sidekiq
    environment: { RAILS_ENV: production }
    ready_within: 1m
    consumes: redis

messages:
  submit: { process: web, request: POST /orders, body: { reference: "${message.key}" } }
