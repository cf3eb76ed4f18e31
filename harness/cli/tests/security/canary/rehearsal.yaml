version: 1
name: canary
secrets:
  environment: [API_TOKEN, PREPARE_TOKEN, BUILD_TOKEN, OPERATOR_TOKEN, STEP_TOKEN]
  columns: [parcels.token]
  headers: [Authorization, X-Api-Key]
  members: [card]
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {}, audit: { consumed: false } } }
  cache: { protocol: redis, provide: embedded }
  broker: { protocol: amqp, provide: embedded }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /charges, job: { body: $.order } }, { on: GET /rates }] }
build: [{ command: [sh, -c, "echo $$BUILD_TOKEN"], environment: { BUILD_TOKEN: CANARYbuild } }]
prepare:
  - command: [python3, worker.py, migrate]
    environment: { DATABASE_URL: "${database.url}", PREPARE_TOKEN: CANARYprepare }
processes:
  worker:
    command: [python3, worker.py, --token=CANARYargv]
    environment:
      DATABASE_URL: "${database.url}"
      ORDERS: "${queue.orders.url}"
      AUDIT: "${queue.audit.url}"
      REDIS_HOST: "${cache.host}"
      REDIS_PORT: "${cache.port}"
      AMQP_URL: "${broker.url}"
      PARTNER: "${partner.url}"
      API_TOKEN: "CANARY\"env/é"
      OTHER_URL: "https://user:CANARY%40url@example.com/"
    consumes: queue/orders
    restart: never
    container: { image: rehearsal/test-canary }
operator:
  inspect: { command: [sh, -c, "echo $$OPERATOR_TOKEN; echo $$OPERATOR_TOKEN >&2"], environment: { OPERATOR_TOKEN: CANARYoperator } }
observations:
  row: { dependency: database, query: "select row_to_json(parcels)::text from parcels where $1::text is not null limit 1" }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}", card: CANARYmessage } }
  correlate: { queue: [{ body: $.id }], database: any-bind, cache: any-value, partner: [{ body: $.order }] }
