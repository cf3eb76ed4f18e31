# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: php-laravel-mysql
prepare: [[sh, -c, mariadb --no-defaults shop < schema.sql]]
dependencies:
  database: { protocol: mysql, provide: embedded, address: 3306, uses: laravel }
processes:
  api: { command: "php -S localhost:8000 api.php", listens: 8000 }
  worker:
    command: [php, worker.php]
    consumes: database
messages:
  submit: { process: api, request: POST /orders, body: { order: "${message.key}" } }
