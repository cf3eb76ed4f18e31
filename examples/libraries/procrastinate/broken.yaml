version: 1
name: procrastinate
prepare:
  - { command: python3 shop.py, inputs: [] }
  - { command: python3 -m procrastinate --app jobs.app schema --apply, inputs: [] }
dependencies:
  # `expire` does what the task `retry_stalled` does. The preset cannot assume that there is one.
  database: { protocol: postgres, provide: embedded, address: "localhost:5432", uses: procrastinate, queues: { jobs: { expire: "select procrastinate_retry_job_v2($1::bigint, now(), null, null, null)", expire_on_exit: false } } }
  payments: { protocol: http, provide: stub, address: payments.example.com, routes: [{ on: POST /charges, idempotency: { header: idempotency-key } }] }
processes:
  api:
    command: python3 -c "import jobs; jobs.serve()"
    listens: 8000
  worker:
    command: python3 -m procrastinate --app jobs.app worker
    environment: { BROKEN: "1" }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { reference: "${message.key}" } }
