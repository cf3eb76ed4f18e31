version: 1
name: race-through-view
dependencies:
  database: { protocol: postgres, provide: embedded }
  redis: { protocol: redis, provide: embedded, queues: { jobs: { stream: jobs, group: workers } } }
prepare:
  - { command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" }, inputs: [app.py] }
processes:
  worker:
    command: [python3, app.py]
    consumes: redis/jobs
    environment: { DATABASE_URL: "${database.url}", REDIS_URL: "${redis.url}", VARIANT: "${env.VARIANT}" }
    ready_within: 60s
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
limits: { observe: 1s, idle: 10s, step: 90s, scenario: 3m }
