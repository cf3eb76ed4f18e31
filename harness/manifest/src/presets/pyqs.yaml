library: PyQS
versions: "1"
commands: [pyqs]
default_queue: jobs
sqs:
  job_name: '"task": ?"([^"]+)"'
  queues:
    "{queue}": {}
