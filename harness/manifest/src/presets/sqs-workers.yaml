library: sqs-workers
packages: [sqs-workers]
default_queue: jobs
sqs:
  job_name: '"JobName": ?"([^"]+)"'
  queues:
    "{queue}": {}
