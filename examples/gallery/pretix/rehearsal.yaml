version: 1
name: pretix
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  broker: { protocol: amqp, provide: embedded, address: 5672, uses: celery, queues: { notifications: {}, mail: {} } }
  crm: { protocol: http, provide: stub, address: crm.example.org, routes: [{ on: POST /orders }] }
  mail: { protocol: smtp, provide: stub, address: 25 }
prepare:
  - command: [sh, -c, python3 -m pretix migrate && python3 -m pretix shell < seed.py]
    environment: &all { PRETIX_CONFIG_FILE: pretix.cfg }
    inputs: [entry.toml, pretix.cfg, seed.py]
processes:
  web:
    command: gunicorn pretix.wsgi --preload --timeout 120
    environment: *all
    listens: 8000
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
