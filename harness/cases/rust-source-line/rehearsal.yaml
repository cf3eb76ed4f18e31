version: 1
name: notes
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
prepare: [{ command: [psql, "${database.url}", -c, "create table notes (text text)"] }]
processes:
  api: { command: target/debug/notes, listens: 8000 }
messages:
  submit: { process: api, request: POST /notes, body: { id: "${message.key}" } }
background: { settle: 500ms }
limits: { observe: 1s, horizon: 1m }
