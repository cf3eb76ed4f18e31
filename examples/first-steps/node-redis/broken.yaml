# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: node-redis
dependencies:
  redis: { protocol: redis, provide: embedded, queues: { sales: { stream: sales, group: totals } } }
processes:
  worker:
    command: [node, worker.js]
    consumes: redis/sales
    environment:
      BROKEN: 1
      NODE_PATH: /usr/share/nodejs
      REDIS_URL: ${redis.url}
messages:
  submit: { queue: redis/sales, body: { id: "${message.key}", product: tea, amount: 10 } }
