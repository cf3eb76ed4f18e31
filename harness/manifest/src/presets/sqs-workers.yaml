library: sqs-workers
default_queue: jobs
sqs:
  queues:
    "{queue}": {}
