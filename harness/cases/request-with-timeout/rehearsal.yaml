version: 1
name: orders
dependencies:
  crm: { protocol: http, provide: stub, address: crm.example.com, routes: [{ on: "PUT /orders/*" }] }
processes:
  api: { command: python3 api.py, listens: 8000, environment: { TIMEOUT: 60 } }
messages:
  submit: { process: api, request: "POST /orders/${message.key}" }
