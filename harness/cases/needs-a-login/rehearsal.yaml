# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: shop
dependencies:
  database: { protocol: postgres, provide: embedded }
prepare:
  - command: [python3, api.py, migrate]
    environment: { DATABASE_URL: "${database.url}", PASSWORD: "${database.password}" }
processes:
  api:
    command: [python3, api.py]
    environment: { DATABASE_URL: "postgres://shop:${database.password}@${database.host}:${database.port}/${database.name}", PORT: "${port}", VARIANT: "${env.VARIANT}" }
    listens: true
    ready_within: 60s
messages:
  submit: { command: [python3, order.py, "${process.api.address}", "${message.key}"], job: { body: $ }, idempotent: true }
  correlate: { database: any-bind }
background: { settle: 100ms }
limits: { observe: 500ms }
