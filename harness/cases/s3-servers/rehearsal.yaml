version: 1
name: servers
dependencies:
  plain: { protocol: s3, provide: embedded, buckets: { inputs: { from: features } } }
  # Over TLS, boto3 sends its bodies in chunks.
  secure: { protocol: s3, provide: embedded, buckets: { inputs: {} }, tls: true }
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }
prepare:
  - [sh, -c, "python3 actions.py ${plain.url} > plain.txt && python3 actions.py ${secure.url} > secure.txt"]
processes:
  worker:
    command: [python3, worker.py]
    environment: { AWS_ENDPOINT_URL_S3: "${plain.url}", AWS_ENDPOINT_URL_SQS: "${queue.url}" }
    consumes: queue/jobs
    ready_within: 1m
messages:
  submit: { queue: queue/jobs, body: { id: "${message.key}" } }
stages:
  stored: { process: worker, after: { dependency: plain, action: CopyObject, key: "trial/copies/*" } }
  copying: { process: worker, before: { dependency: plain, action: CopyObject } }
terminal:
  stored: { stage: stored }
files: { allow: [.] }
