version: 1
name: celery-on-rabbitmq
dependencies:
  broker: { protocol: amqp, provide: embedded, uses: celery }
  bank: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  worker:
    command: celery -A shop worker --concurrency 1
    environment: &env { BROKER_URL: "${broker.url}", BANK_URL: "${bank.url}" }
    consumes: broker
    ready_within: 60s
messages:
  submit: { command: [python3, shop.py, "${message.key}"], environment: *env }
stages: { charged: { process: worker, after: { dependency: bank, request: POST /charges } } }
terminal: { completed: { stage: charged } }
