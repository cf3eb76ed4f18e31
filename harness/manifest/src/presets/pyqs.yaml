library: PyQS
versions: "1"
commands: [pyqs]
default_queue: jobs
sqs:
  job_name: '"task": ?"([^"]+)"'
  queues:
    "{queue}": {}
  windows:
    - shape: not-resumed
      after: [ReceiveMessage]
      behavior: stops reading its queues if it cannot reach SQS, but does not exit
      unavoidable: true
      fix: restart the worker when the age of the oldest message grows
