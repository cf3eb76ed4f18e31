version: 1
name: openwisp-notifications
prepare:
  - command: [python3, manage.py, migrate]
    inputs: []
dependencies:
  database: { protocol: postgres, provide: embedded, address: "localhost:5432" }
  redis: { protocol: redis, provide: embedded, address: "localhost:6379", uses: celery }
  mail: { protocol: smtp, provide: stub, address: "localhost:25" }
processes:
  worker:
    command: celery -A host worker -c 1 --without-gossip --without-mingle --without-heartbeat
    consumes: redis
    ready_within: 2m
messages:
  submit: none
