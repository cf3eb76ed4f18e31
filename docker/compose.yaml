# Runs every role of the reference system without the harness. See system/WALKTHROUGH.md.
name: document-service

x-program: &program
  image: rehearsal/process:1
  volumes: ["../target/debug:/programs:ro"]

x-role: &role
  <<: *program
  entrypoint: [/programs/document-service]
  restart: unless-stopped
  depends_on:
    migrate: { condition: service_completed_successfully }
    create-queues: { condition: service_completed_successfully }
  environment: &environment
    DATABASE_URL: postgres://postgres:development@database/postgres
    QUEUE_ENDPOINT: http://queue:9324
    QUEUE_URL: http://queue:9324/000000000000/jobs
    DEAD_LETTER_URL: http://queue:9324/000000000000/jobs-dead
    DOCUMENT_STORE_URL: http://partners:8080
    EXTERNAL_URL: http://partners:8080
    LISTEN: 0.0.0.0:8080
    AWS_REGION: us-east-1
    AWS_ACCESS_KEY_ID: development
    AWS_SECRET_ACCESS_KEY: development
    # Shorter than the defaults, so that you need not wait long for a retry or a shutdown.
    VISIBILITY_TIMEOUT: 5s
    WAIT_TIME: 1s

services:
  api:
    <<: *role
    command: [api]
    ports: ["127.0.0.1::8080"]

  publisher:
    <<: *role
    command: [publisher]

  worker:
    <<: *role
    command: [worker]
    # Longer than the worker's own grace period, so that it can release its messages.
    stop_grace_period: 30s

  reconciler:
    <<: *role
    command: [reconciler]

  # Runs only on demand, as in `docker compose run --rm operator list`.
  operator:
    <<: *program
    entrypoint: [/programs/document-service, operator]
    environment: *environment
    profiles: [manual]

  migrate:
    <<: *program
    entrypoint: [/programs/document-service, migrate]
    environment: *environment
    depends_on: { database: { condition: service_healthy } }

  database:
    image: ${POSTGRES_IMAGE:-rehearsal/postgres:1}
    environment: { POSTGRES_PASSWORD: development }
    stop_signal: SIGINT
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, postgres]
      interval: 1s
      retries: 60

  queue:
    <<: *program
    entrypoint: [/programs/rehearse, serve, queue, --in-container, --data, /data]

  create-queues:
    <<: *program
    entrypoint: [/programs/examples/stand-in, create-queues, "http://queue:9324"]
    depends_on: [queue]

  # The document store and the external service.
  partners:
    <<: *program
    entrypoint: [/programs/examples/stand-in, serve, "0.0.0.0:8080"]
    ports: ["127.0.0.1::8080"]
