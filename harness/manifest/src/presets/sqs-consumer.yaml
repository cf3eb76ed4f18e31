# Delays, retries and dead letters are settings of the SQS queue, so they belong in the manifest.
# There are no signs, because the library makes the same calls as any other consumer.
library: sqs-consumer
versions: "14 and 15"
packages: [sqs-consumer]
default_queue: jobs
# The messages of a batch run at once if `batchSize` is more than 1.
is_concurrent: true
sqs:
  queues:
    "{queue}": {}
