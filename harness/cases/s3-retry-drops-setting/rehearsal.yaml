version: 1
name: retry-drops-setting
prepare: [{ command: [psql, "${database.url}", -f, schema.sql] }]
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs: { table: jobs, waiting: "true", insert: insert into jobs (order_id) values ($1::jsonb ->> 'id') returning id }
  files: { protocol: s3, provide: embedded, buckets: { invoices: {} } }
processes:
  worker:
    command: [python3, worker.py]
    consumes: database/jobs
    environment: { DATABASE_URL: "${database.url}", AWS_ENDPOINT_URL_S3: "${files.url}" }
messages:
  submit: { queue: database/jobs, body: { id: "${message.key}" } }
