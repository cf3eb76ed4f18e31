version: 1
name: certificates
dependencies:
  queue: { protocol: sqs, provide: embedded, tls: true, queues: { orders: {} } }
processes:
  worker:
    command:
      - python3
      - -c
      - |
        import os, sys
        if os.getuid() == 0:
            os.setuid(65534)
        sys.exit("read " + open(os.environ["SSL_CERT_FILE"]).readline())
    environment: { ORDERS: "${queue.orders.url}" }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: [{ body: $.id }] }
