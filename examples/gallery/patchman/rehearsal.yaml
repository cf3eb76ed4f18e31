version: 1
name: patchman
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, uses: celery }
  mail: { protocol: smtp, provide: stub, address: 25 }
prepare:
  - command: [sh, -c, django-admin migrate && django-admin shell < seed.py]
    environment: &all { PYTHONPATH: ., DJANGO_SETTINGS_MODULE: settings }
    inputs: [entry.toml, settings.py, seed.py]
processes:
  web:
    command: gunicorn patchman.wsgi --preload
    environment: *all
    listens: 8000
    ready_within: 1m
  worker:
    command: celery -A patchman worker --beat -c 1 --without-mingle --without-gossip --without-heartbeat
    environment: { <<: *all, CELERY_SKIP_CHECKS: 1 }
    consumes: redis
    ready_within: 1m
messages:
  submit:
    process: web
    request: POST /reports/upload/
    headers: { User-Agent: patchman-client }
    form: { host: web.example.org, os: Debian 12.5, arch: x86_64, kernel: "6.1.1-${message.key}", protocol: "1" }
stages:
  report loaded: { process: worker, before: { dependency: redis, command: SET, key: "*_report_id_lock_*" } }
  host locked: { process: worker, after: { dependency: redis, command: SET, key: "*_report_host_lock_*" } }
observations:
  processed flag: { dependency: database, query: "select processed::text from reports_report where kernel = '6.1.1-' || $1" }
limits: { step: 3m, scenario: 6m }
