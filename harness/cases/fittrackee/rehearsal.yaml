version: 1
name: fittrackee
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis:
    protocol: redis
    provide: embedded
    address: 6379
    uses: dramatiq
    queues: { fittrackee_users_exports: {}, fittrackee_emails: {}, fittrackee_workouts: {} }
    recovery: 5s
  mail: { protocol: smtp, provide: stub, address: 25 }
  # The reply is a one-pixel image in a text format.
  tiles: { protocol: http, provide: stub, address: tile.openstreetmap.org, routes: [{ on: GET /*/*/*, reply: { body: { text: "P1 1 1 0 " } } }] }
prepare:
  # A user can request one export a day, so each message has its own.
  - command: [sh, -c, "ftcli db upgrade && python3 seed.py"]
    environment: &base
      PYTHONPATH: .
      APP_SETTINGS: settings.Config
      UI_URL: http://fittrackee.test
      UPLOAD_FOLDER: .
    inputs: [seed.py, settings.py]
processes:
  web:
    command: gunicorn fittrackee:create_app() --preload
    environment: &all { <<: *base, UPLOAD_FOLDER: "${scratch}" }
    listens: 8000
    ready_within: 1m
  worker:
    command: dramatiq fittrackee.tasks:broker --processes 1 --threads 1
    environment: *all
    consumes: redis
    ready_within: 1m
messages:
  kinds:
    export: { submit: { command: "python3 request_export.py http://localhost:8000 ${message.name}@example.org" } }
limits: { step: 3m, scenario: 6m }
# An archive contains timestamps, so compare only its existence.
explore: { ignore: ["scratch/uploads/exports/*/*.zip.line"] }
