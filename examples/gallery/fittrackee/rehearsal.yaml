version: 1
name: fittrackee
dependencies:
  database: { protocol: postgres, provide: embedded }
  redis:
    protocol: redis
    provide: embedded
    uses: dramatiq
    queues: { fittrackee_users_exports: {}, fittrackee_emails: {} }
    recovery: 5s
  mail: { protocol: smtp, provide: stub }
prepare:
  - command: [sh, -c, ftcli db upgrade && ftcli users create ada --email ada@example.org --password gallery-only]
    environment: &base
      PYTHONPATH: .
      APP_SETTINGS: settings.Config
      UI_URL: http://fittrackee.test
      UPLOAD_FOLDER: .
      DATABASE_URL: postgresql://${database.user}:${database.password}@${database.host}:${database.port}/${database.name}
    inputs: [entry.toml, settings.py]
processes:
  web:
    command: gunicorn fittrackee:create_app() --preload --bind ${listen}
    environment: &all { <<: *base, REDIS_URL: "${redis.url}", EMAIL_URL: "${mail.url}", UPLOAD_FOLDER: "${scratch}" }
    listens: true
    ready_within: 1m
  worker:
    command: dramatiq fittrackee.tasks:broker --processes 1 --threads 1
    environment: { <<: *all, dramatiq_prom_host: 127.0.0.1, dramatiq_prom_port: 0 }
    consumes: redis
    ready_within: 1m
messages:
  submit: { command: "python3 request_export.py http://${process.web.address} ada@example.org" }
limits: { step: 3m, scenario: 6m }
# An archive contains timestamps, so compare only its existence.
explore: { ignore: ["scratch/uploads/exports/*/*.zip.line"] }
