version: 1
name: django-oscar-3922
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }
prepare: [{ command: python3 app.py prepare, environment: { DATABASE_URL: "${database.url}" } }]
processes:
  worker:
    command: python3 app.py worker
    environment: { DATABASE_URL: "${database.url}", SQS_URL: "${queue.url}", QUEUE_URL: "${queue.jobs.url}" }
    consumes: queue/jobs
    ready_within: 1m
messages:
  submit: { queue: queue/jobs, body: { parcel: "${message.key}" } }
limits: { observe: 1s, idle: 10s, step: 2m, scenario: 4m }
