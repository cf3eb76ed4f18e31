version: 1
name: patchman
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, uses: celery }
  mail: { protocol: smtp, provide: stub, address: 25 }
prepare:
  - command: django-admin migrate
    environment: &all { PYTHONPATH: ., DJANGO_SETTINGS_MODULE: settings }
    inputs: []
processes:
  worker:
    command: celery -A patchman worker -c 1 --without-mingle --without-gossip --without-heartbeat
    environment: { <<: *all, CELERY_SKIP_CHECKS: 1 }
    consumes: redis
    ready_within: 2m
messages:
  submit: none
