version: 1
name: shop
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
processes:
  api: { command: python3 jpa.py, listens: 8000 }
messages:
  submit: { process: api, request: "POST /orders/${message.key}" }
background: [{ settle: 1s }]
limits: { horizon: 5m }
