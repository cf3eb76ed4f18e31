version: 1
name: serial-outbox
dependencies:
  database: { protocol: postgres, provide: embedded }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  api:
    command: [python3, app.py, api]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
  worker:
    command: [python3, app.py, work]
    environment: { DATABASE_URL: "${database.url}" }
messages:
  submit: { process: api, request: POST /orders, body: { name: "${message.key}" }, job: { body: $.id } }
