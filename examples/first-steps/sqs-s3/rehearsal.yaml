# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: sqs-s3
dependencies:
  queue: { protocol: sqs, provide: embedded, address: sqs.us-east-1.amazonaws.com, queues: { orders: {} } }
  files: { protocol: s3, provide: embedded, address: [invoices.s3.amazonaws.com, invoices.s3.us-east-1.amazonaws.com] }
processes:
  worker: { command: python3 app.py, consumes: queue/orders }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
stages:
  uploaded: { process: worker, after: { dependency: files, action: PutObject, key: "invoices/*.txt" } }
terminal:
  invoiced: { stage: uploaded }
