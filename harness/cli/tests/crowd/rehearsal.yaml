# yaml-language-server: $schema=../../../../docs/manifest.schema.json
# Tests one proxy with many misbehaving clients. There is no real system under test.
version: 1
name: crowd

dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { jobs: { consumed: false } } }
  service:
    protocol: http
    provide: stub
    routes:
      - { on: GET /ok, reply: { status: 200 } }
      - { on: GET /teapot, reply: { status: 418 } }

processes:
  idler: { command: [sleep, "3600"], ready: started }

messages:
  submit: { queue: queue/jobs, body: { id: "${message.key}" } }

settings:
  size: { default: 1200, doc: The number of concurrent connections. }

operator:
  crowd: { command: [python3, crowd.py, "${service.url}", "${setting.size}"] }

limits: { step: 10m, scenario: 10m }
