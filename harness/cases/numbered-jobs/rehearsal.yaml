version: 1
name: numbered-jobs
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: redis, provide: embedded, uses: preset.yaml }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /notices }] }
prepare: [{ command: [python3, app.py, migrate], environment: { DATABASE_URL: "${database.url}" } }]
processes:
  api:
    command: [python3, app.py, api]
    environment: { DATABASE_URL: "${database.url}", PORT: "${port}" }
    listens: true
  relay:
    command: [python3, app.py, relay]
    environment: { DATABASE_URL: "${database.url}", REDIS_URL: "redis://${queue.host}:${queue.port}/2" }
  worker:
    command: [python3, app.py, work]
    environment: { REDIS_URL: "redis://${queue.host}:${queue.port}/2", PARTNER: "${partner.url}" }
    consumes: queue
messages:
  submit: { process: api, request: "PUT /orders/${message.key}" }
stages:
  acknowledging: { process: worker, before: { dependency: queue, command: LREM } }
  acknowledged: { process: worker, after: { dependency: queue, command: LREM } }
terminal: { completed: { stage: acknowledged } }
limits: { observe: 0s }
