version: 1
name: shop

dependencies:
  database: { protocol: postgres, provide: external, url: "postgres://shop:hunter2@127.0.0.1:5432/shop?sslmode=prefer" }
  reports: { protocol: postgres, provide: external, url: "postgres://127.0.0.1/shop?application_name=x&ssl=true&sslcert=me.pem" }
  carrier: { protocol: http, provide: external, url: "https://127.0.0.1:8443", ca: missing.pem }
  queue:
    protocol: sqs
    provide: embedded
    region: eu-west-1
    queues:
      orders: {}

settings:
  attempt limit: { default: 3 }

processes:
  api:
    command: [shop, api]
    environment:
      DATABASE_URL: "${database.url}?sslmode=prefer"
      REPORTS_DSN: "${reports.url}?sslmode=verify-full&sslrootcert=/etc/rds.pem"
      TRUSTING: "${reports.url}?sslmode=verify-full&sslrootcert=${reports.ca}"
      QUEUE: "https://${queue.host}:${queue.port}"
      PGCHANNELBINDING: require
      PLAIN_URL: "${database.url}?sslmode=disable"
    listens: true
  worker:
    command: [shop, worker]
    consumes: queue/orders

messages:
  submit:
    process: api
    request: POST /orders
    body: { item: "${message.name}" }
    job: { body: $.id }
  kinds:
    plain: { content: plain.txt, type: text/plain }

stages:
  packed:
    process: worker
    after: { dependency: database, transaction: insert into parcels }

terminal:
  completed: { stage: packed }
