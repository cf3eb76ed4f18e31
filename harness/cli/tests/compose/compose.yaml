# A typical Compose file, with no changes for the harness.
name: documents

x-system: &system
  image: rehearsal/process:1
  volumes: ["${PROGRAM:?set PROGRAM to the path of document-service}:/program/document-service:ro"]
  restart: unless-stopped
  env_file: [common.env]

services:
  database:
    image: rehearsal/postgres:1
    environment: { POSTGRES_PASSWORD: "${DATABASE_PASSWORD:-development}" }
    healthcheck: { test: [CMD, pg_isready], interval: 1s }

  queue:
    image: localstack/localstack:3
    environment: { SERVICES: sqs }
    ports: ["127.0.0.1:4566:4566"]

  outside:
    image: nginx:alpine

  migrate:
    <<: *system
    entrypoint: [/program/document-service, migrate]
    restart: "no"
    environment: { DATABASE_URL: "postgres://postgres:${DATABASE_PASSWORD:-development}@database/postgres" }
    depends_on: { database: { condition: service_healthy } }

  worker:
    <<: *system
    entrypoint: [/program/document-service, worker]
    environment:
      - DATABASE_URL=postgres://postgres:${DATABASE_PASSWORD:-development}@database/postgres
      - QUEUE_ENDPOINT=http://queue:4566
      - QUEUE_URL=http://queue:4566/000000000000/jobs
      - DOCUMENT_STORE_URL=http://outside
      - EXTERNAL_URL=http://outside
    depends_on: [migrate, queue, outside, publisher]

  publisher:
    <<: *system
    entrypoint: [/program/document-service, publisher]
    environment:
      DATABASE_URL: postgres://postgres:${DATABASE_PASSWORD:-development}@database/postgres
      QUEUE_ENDPOINT: http://queue:4566
      QUEUE_URL: http://queue:4566/000000000000/jobs
    depends_on: [migrate, queue]

  api:
    <<: *system
    entrypoint: [/program/document-service, api]
    environment:
      DATABASE_URL: postgres://postgres:${DATABASE_PASSWORD:-development}@database/postgres
      LISTEN: 0.0.0.0:8080
    ports: ["127.0.0.1:8080:8080"]
    healthcheck: { test: ["CMD-SHELL", "curl -fsS http://localhost:8080/healthz || exit 1"] }
    depends_on:
      migrate: { condition: service_completed_successfully }
