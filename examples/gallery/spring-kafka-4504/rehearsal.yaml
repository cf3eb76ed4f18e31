version: 1
name: spring-kafka-4504
dependencies:
  broker:
    protocol: kafka
    provide: embedded
    queues: { payments: { group: billing }, failed: { topic: payments-dlt, consumed: false } }
  bank: { protocol: http, provide: stub, routes: [{ on: POST /charges }] }
processes:
  worker:
    command: [java, "-XX:TieredStopAtLevel=1", -cp, "target/classes:target/dependency/*", Worker]
    consumes: broker/payments
    environment: { KAFKA: "${broker.host}:${broker.port}", BANK_URL: "${bank.url}" }
    ready_within: 1m
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}" } }
stages:
  parked: { process: worker, after: { dependency: broker, action: Produce, queue: failed } }
terminal:
  parked: { stage: parked }
# Both versions commit a failed record before they retry it. That is not the bug of this report.
findings: { early_delete: warn }
