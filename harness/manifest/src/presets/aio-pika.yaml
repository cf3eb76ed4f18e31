library: aio-pika
packages: [aio-pika]
default_queue: jobs
amqp:
  queues:
    "{queue}": {}
