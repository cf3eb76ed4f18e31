# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: php-laravel
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  redis: { protocol: redis, provide: embedded, uses: laravel }
processes:
  api:
    command: [php, -S, "${listen}", api.php]
    listens: true
    environment: { REDIS_URL: "${redis.url}" }
  worker:
    command: [php, worker.php]
    consumes: redis
    environment:
      REDIS_URL: ${redis.url}
      DATABASE_URL: ${database.url}
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
