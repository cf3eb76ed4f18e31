version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, address: 6379, uses: courier.yaml }
processes:
  worker:
    command: python3 worker.py
    consumes: redis
    environment: { PYTHONPATH: site-packages, VARIANT: "${env.VARIANT}" }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
