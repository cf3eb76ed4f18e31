version: 1
name: shop
dependencies:
  redis: { protocol: redis, provide: embedded, uses: rq }
  partner: { protocol: http, provide: stub, routes: [{ on: "POST /*" }] }
processes:
  api:
    command: python3 api.py
    listens: true
    environment: { PORT: "${port}", REDIS_URL: "${redis.url}", PARTNER_URL: "${partner.url}" }
  worker:
    command: rq worker --with-scheduler --url ${redis.url}
    consumes: redis
    environment: { REDIS_URL: "${redis.url}", PARTNER_URL: "${partner.url}" }
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
