# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: pika

dependencies:
  broker:
    protocol: amqp
    provide: embedded
    tls: true
    queues:
      jobs: { declare: true, dead_letter: dead }
      dead: { declare: true, name: jobs.dead }
      later:
      second:
  service:
    protocol: http
    provide: stub
    routes:
      - { on: "PUT /results/{job}", store: true, write: true }
      - { on: "GET /results/{job}", store: true }

settings: { variant: { default: plain } }

processes:
  worker:
    command: [python3, app.py]
    consumes: broker/jobs
    environment:
      AMQP_URL: "${broker.url}"
      SERVICE_URL: "${service.url}"
      VARIANT: "${setting.variant}"
    ready_within: 60s

messages:
  submit: { queue: broker/jobs, body: { job: "${message.key}" } }
  correlate:
    broker: [{ body: $.job }, { attribute: job }]
    service: [{ path: job }]

stages:
  received: { process: worker, after: { dependency: broker, action: basic.deliver, queue: jobs } }
  finished: { process: worker, after: { dependency: service, request: "PUT /results/{job}" } }
  acknowledged: { process: worker, after: { dependency: broker, action: basic.ack, queue: jobs } }
  routed: { process: worker, after: { dependency: broker, action: basic.publish, queue: second } }
  fetched: { process: worker, after: { dependency: broker, action: basic.get, queue: second } }

totals:
  completed: { observed: { add: [finished], distinct: true } }

terminal:
  completed: { stage: finished }

limits: { step: 5m, scenario: 10m, idle: 30s, observe: 1s }
