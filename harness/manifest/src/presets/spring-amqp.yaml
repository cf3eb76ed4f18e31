# The application names all queues, so set `dead_letter` in the manifest if it has a queue for failed
# messages. There are no signs, because the calls are those of any AMQP client.
library: Spring AMQP
versions: "4"
packages: [spring-boot-starter-amqp, spring-boot-starter-rabbitmq, spring-rabbit]
default_queue: jobs
is_concurrent: true
amqp:
  queues:
    "{queue}": {}
