version: 1
name: letters
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  post: { protocol: http, provide: stub, address: post.example.com, routes: [{ on: POST /letters }] }
prepare: [python3 app.py migrate]
processes:
  sender: { command: python3 app.py send, every: 10m }
messages:
  submit: { command: [python3, app.py, add, "${message.key}"] }
limits: { horizon: 30m }
