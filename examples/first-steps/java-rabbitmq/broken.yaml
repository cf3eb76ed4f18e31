# yaml-language-server: $schema=../../../docs/manifest.schema.json
version: 1
name: java-rabbitmq
build: [javac -cp /usr/share/java/amqp-client.jar -d target Worker.java]
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database: { protocol: postgres, provide: embedded }
  broker: { protocol: amqp, provide: embedded, queues: { payments: {} } }
processes:
  worker:
    command: [java, "-XX:TieredStopAtLevel=1", Worker]
    consumes: broker/payments
    ready_within: 60s
    environment:
      BROKEN: 1
      CLASSPATH: target:/usr/share/java/amqp-client.jar:/usr/share/java/slf4j-api.jar:/usr/share/java/postgresql.jar
      AMQP_URL: ${broker.url}
      JDBC_URL: jdbc:postgresql://${database.host}:${database.port}/${database.name}
      JDBC_USER: ${database.user}
      JDBC_PASSWORD: ${database.password}
messages:
  submit: { queue: broker/payments, body: { id: "${message.key}", amount: 10 } }
limits: { step: 90s, scenario: 3m }
