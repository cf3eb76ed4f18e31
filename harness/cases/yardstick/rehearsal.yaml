version: 1
name: yardstick

prepare:
  - command: [python3, manage.py, migrate]
    inputs: []

dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: celery }
  payments:
    protocol: http
    provide: stub
    address: api.payments.example
    routes:
      - on: POST /v1/charges
        idempotency: { header: idempotency-key }
        reply: { status: 201, body: { text: '{"id": "ch_1"}' } }
      - on: POST /v1/refunds
        idempotency: { header: idempotency-key }
        reply: { status: 201, body: { text: '{"id": "re_1"}' } }
  mail: { protocol: smtp, provide: stub, address: "localhost:25" }

processes:
  web:
    command: [gunicorn, boxoffice.wsgi, "--preload", "--threads", "4"]
    listens: 8000
    ready_within: 1m
  worker:
    command: [celery, "-A", boxoffice, worker, "--concurrency", "1", "--without-gossip", "--without-mingle", "--without-heartbeat"]
    ready_within: 1m
    consumes: redis

messages:
  submit: none
