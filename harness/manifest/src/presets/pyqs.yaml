library: PyQS
commands: [pyqs]
default_queue: jobs
sqs:
  queues:
    "{queue}": {}
