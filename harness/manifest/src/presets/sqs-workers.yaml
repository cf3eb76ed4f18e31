library: sqs-workers
packages: [sqs-workers]
default_queue: jobs
sqs:
  queues:
    "{queue}": {}
