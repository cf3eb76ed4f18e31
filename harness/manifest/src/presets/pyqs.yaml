library: PyQS
commands: [pyqs]
default_queue: jobs
sqs:
  job_name: '"task": ?"([^"]+)"'
  queues:
    "{queue}": {}
