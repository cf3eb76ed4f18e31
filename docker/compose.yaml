# Runs the reference system without the harness, using standard published images:
#
#   docker/build process && cargo build --bin document-service
#   docker compose -f docker/compose.yaml up
#
# `rehearse` does not use this file. It starts the same programs itself, with a proxy
# in front of each dependency.
version: "2.4"

x-system: &system
  image: rehearsal/process:1
  volumes: ["../target/debug/document-service:/program/document-service:ro"]
  restart: unless-stopped

services:
  database:
    image: postgres:18
    environment: { POSTGRES_PASSWORD: development }
    stop_signal: SIGINT
    healthcheck:
      test: [CMD, pg_isready, --username, postgres]
      interval: 1s
      retries: 60

  queue:
    image: softwaremill/elasticmq-native
    volumes: ["./elasticmq.conf:/opt/elasticmq.conf:ro"]
    ports: ["127.0.0.1:9324:9324"]

  # Stubs the document store and the external service. It returns the same text for every
  # document and accepts every notification.
  stub:
    image: nginx:alpine
    volumes: ["./stub.conf:/etc/nginx/conf.d/default.conf:ro"]

  migrate:
    <<: *system
    entrypoint: [/program/document-service, migrate]
    restart: "no"
    environment: { DATABASE_URL: "postgres://postgres:development@database/postgres" }
    depends_on: { database: { condition: service_healthy } }

  api:
    <<: *system
    entrypoint: [/program/document-service, api]
    environment:
      DATABASE_URL: postgres://postgres:development@database/postgres
      LISTEN: 0.0.0.0:8080
    ports: ["127.0.0.1:8080:8080"]
    depends_on: [migrate]

  publisher:
    <<: *system
    entrypoint: [/program/document-service, publisher]
    environment: &queueing
      DATABASE_URL: postgres://postgres:development@database/postgres
      QUEUE_ENDPOINT: http://queue:9324
      QUEUE_URL: http://queue:9324/000000000000/jobs
      AWS_ACCESS_KEY_ID: development
      AWS_SECRET_ACCESS_KEY: development
      AWS_REGION: us-east-1
    depends_on: [migrate, queue]

  worker:
    <<: *system
    entrypoint: [/program/document-service, worker]
    environment:
      <<: *queueing
      DOCUMENT_STORE_URL: http://stub
      EXTERNAL_URL: http://stub
    depends_on: [migrate, queue, stub]
