version: 1
name: feeds
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
prepare: [python3 app.py migrate]
processes:
  web: { command: python3 app.py, listens: 8000, ready_within: 1m }
messages:
  submit: none
limits: { observe: 1s, horizon: 1m }
