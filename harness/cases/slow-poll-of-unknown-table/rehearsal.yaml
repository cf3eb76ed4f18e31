version: 1
name: slow-poll-of-unknown-table
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
prepare:
  - command: [psql, "${database.url}", -f, schema.sql]
processes:
  worker: { command: python3 shop.py }
messages:
  submit: { command: [python3, shop.py, "${message.key}"] }
background: [{ settle: 1s }]
