version: 1
name: pretalx
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, uses: celery }
  mail: { protocol: smtp, provide: stub, address: 25 }
prepare:
  - command: [sh, -c, django-admin migrate && python3 seed.py]
    environment: &all { PYTHONPATH: ., DJANGO_SETTINGS_MODULE: settings }
    inputs: [entry.toml, settings.py, seed.py]
processes:
  web:
    command: gunicorn pretalx.wsgi --preload --timeout 120
    environment: *all
    listens: 8000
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
