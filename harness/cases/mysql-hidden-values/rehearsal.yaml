version: 1
name: hidden-values
prepare:
  - command: [sh, -c, 'mariadb --no-defaults -h "$$DB_HOST" -P "$$DB_PORT" -u "$$DB_USER" "$$DB_NAME" < schema.sql']
    environment:
      DB_HOST: ${database.host}
      DB_PORT: ${database.port}
      DB_USER: ${database.user}
      DB_NAME: ${database.name}
      MYSQL_PWD: ${database.password}
dependencies:
  database:
    protocol: mysql
    provide: embedded
    queues:
      jobs:
        table: jobs
        waiting: "true"
        insert: insert into jobs (body) values (?)
processes:
  worker:
    command: [python3, worker.py]
    consumes: database/jobs
    environment:
      DB_HOST: ${database.host}
      DB_PORT: ${database.port}
      DB_USER: ${database.user}
      DB_NAME: ${database.name}
      MYSQL_PWD: ${database.password}
messages:
  submit: { queue: database/jobs, body: { id: "${message.key}", amount: 10 } }
