version: 1
name: pretix
dependencies:
  database: { protocol: postgres, provide: embedded }
  broker: { protocol: amqp, provide: embedded, uses: celery, queues: { notifications: {}, mail: {} } }
  crm: { protocol: http, provide: stub, routes: [{ on: POST /orders }] }
  mail: { protocol: smtp, provide: stub }
prepare:
  - command: [sh, -c, python3 -m pretix migrate && python3 -m pretix shell < seed.py]
    environment: &base
      PRETIX_CONFIG_FILE: pretix.cfg
      PRETIX_DATABASE_HOST: ${database.host}
      PRETIX_DATABASE_PORT: ${database.port}
      PRETIX_DATABASE_NAME: ${database.name}
      PRETIX_DATABASE_USER: ${database.user}
      PRETIX_DATABASE_PASSWORD: ${database.password}
      WEBHOOK_URL: ${crm.url}/orders
    inputs: [entry.toml, seed.py]
processes:
  web:
    command: gunicorn pretix.wsgi --preload --timeout 120 --bind ${listen}
    environment: &all { <<: *base, PRETIX_CELERY_BROKER: "${broker.url}", PRETIX_MAIL_PORT: "${mail.port}" }
    listens: true
    ready_within: 1m
  worker:
    command: celery -A pretix.celery_app worker -c 1 --without-mingle --without-gossip --without-heartbeat
    environment: { <<: *all, CELERY_SKIP_CHECKS: 1 }
    consumes: broker
    ready_within: 1m
  # pretix runs its periodic tasks from cron. The second run finds a mail that is an hour old.
  cron:
    command: [sh, -c, "while sleep 1860; do python3 -m pretix runperiodic --tasks pretix.base.services.mail.retry_stuck_inflight_mails; done"]
    environment: *all
messages:
  submit:
    process: web
    request: POST /api/v1/organizers/org/events/show/orders/
    headers: { Authorization: Token gallery-only }
    body: { email: "${message.uuid}@example.org", send_email: true, payment_provider: manual, positions: [{ item: 1 }] }
limits: { step: 3m, scenario: 6m }
