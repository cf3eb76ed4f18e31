library: aio-pika
versions: "10"
packages: [aio-pika]
default_queue: jobs
amqp:
  queues:
    "{queue}": {}
