version: 1
name: shop
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  broker:
    protocol: kafka
    provide: embedded
    address: 9092
    queues: { orders: { group: stock }, audit: { topic: orders, group: audit } }
processes:
  api: { command: [python3, api.py, "${env.VARIANT}"], listens: 8000 }
  worker: { command: [python3, worker.py], consumes: [broker/orders, broker/audit] }
messages:
  submit: { process: api, request: POST /orders, body: { id: "${message.key}" } }
