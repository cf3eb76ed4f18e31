version: 1
name: django-fsm-46
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }
prepare: [{ command: python3 app.py prepare, environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: python3 app.py worker
    environment: { DATABASE_URL: "${database.url}", SQS_URL: "${queue.url}", QUEUE_URL: "${queue.jobs.url}" }
    consumes: queue/jobs
messages:
  kinds:
    ship: { submit: { queue: queue/jobs, body: { id: "${message.key}", action: ship } } }
    cancel: { submit: { queue: queue/jobs, body: { id: "${message.key}", action: cancel } } }
limits: { observe: 1s, idle: 10s }
