version: 1
name: time-in-containers
driver: containers
dependencies:
  redis: { protocol: redis, provide: embedded, queues: { jobs: { stream: jobs, group: workers } } }
  shop: { protocol: http, provide: stub, routes: [{ on: "PUT /orders/{job}" }] }
processes:
  worker:
    command: [/usr/bin/python3, /worker.py]
    consumes: redis/jobs
    environment: { REDIS_URL: "${redis.url}", SHOP_URL: "${shop.url}" }
    container: { image: "rehearsal/time-test:1" }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
limits: { observe: 1s, idle: 10s, recovery: 2h }
