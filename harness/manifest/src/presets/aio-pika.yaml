library: aio-pika
default_queue: jobs
amqp:
  queues:
    "{queue}": {}
