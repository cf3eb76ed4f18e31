version: 1
name: django-q-307
dependencies:
  database: { protocol: postgres, provide: embedded, uses: django-q2 }
  service: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
prepare: [{ command: python3 app.py migrate, environment: { DATABASE_URL: "${database.url}" } }]
processes:
  api:
    command: python3 app.py api
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
  worker:
    command: python3 app.py qcluster
    environment: { DATABASE_URL: "${database.url}", SERVICE_URL: "${service.url}" }
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.uuid}" } }
stages: { charged: { process: worker, after: { dependency: service, request: POST /charges } } }
terminal: { completed: { stage: charged } }
