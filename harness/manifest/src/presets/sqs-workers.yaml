library: sqs-workers
versions: "0.7"
packages: [sqs-workers]
default_queue: jobs
sqs:
  job_name: '"JobName": ?"([^"]+)"'
  queues:
    "{queue}": {}
