version: 1
name: pretalx
dependencies:
  database: { protocol: postgres, provide: embedded }
  redis: { protocol: redis, provide: embedded, uses: celery }
  mail: { protocol: smtp, provide: stub }
prepare:
  - command: [sh, -c, django-admin migrate && python3 seed.py]
    environment: &base { PYTHONPATH: ., DJANGO_SETTINGS_MODULE: settings, DATABASE_URL: "${database.url}" }
    inputs: [entry.toml, settings.py, seed.py]
processes:
  web:
    command: gunicorn pretalx.wsgi --preload --timeout 120 --bind ${listen}
    environment: &all { <<: *base, PRETALX_CELERY_BROKER: "${redis.url}", PRETALX_MAIL_PORT: "${mail.port}" }
    listens: true
    ready_within: 1m
  worker:
    command: celery -A pretalx.celery_app worker -c 1 --without-mingle --without-gossip --without-heartbeat
    environment: { <<: *all, CELERY_SKIP_CHECKS: 1 }
    consumes: redis
    ready_within: 1m
messages:
  submit:
    process: web
    request: POST /api/organisers/org/teams/1/invite/
    headers: { Authorization: Token gallery-only }
    body: { email: "${message.uuid}@conference.test" }
limits: { step: 3m, scenario: 6m }
