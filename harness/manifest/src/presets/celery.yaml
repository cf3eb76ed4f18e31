library: Celery
commands: [celery]
queue_arguments: [-Q, --queues]
default_queue: celery
redis:
  queues:
    "{queue}": { list: "{queue}", processing: unacked }
  bookkeeping: [_kombu.binding.*, unacked_index, unacked_mutex]
  signs: [" _kombu.binding.", " unacked_index"]
  recovery: 1h
  shorten: set `visibility_timeout` in `broker_transport_options`
amqp:
  queues:
    "{queue}": {}
  signs: [" celery"]
sqs:
  queues:
    "{queue}": {}
