library: delayed_job
commands: ["jobs:work", delayed_job]
queue_arguments: [--queue, --queues]
default_queue: jobs
postgres:
  job_name: &name '(?s)(?:^.*job_class: |!ruby/(?:object|struct):)([\w:]+)'
  queues:
    "{queue}":
      table: delayed_jobs
      waiting: locked_at is null and failed_at is null
      in_flight: locked_at is not null and failed_at is null
      due: run_at <= now() at time zone 'utc'
      # This stands in for `max_run_time`, which is four hours by default.
      expire: update delayed_jobs set locked_at = null, locked_by = null where id = $1::bigint
      dead_letter: failed
    failed: { table: delayed_jobs, waiting: failed_at is not null }
  signs: [delayed_jobs]
mysql:
  job_name: *name
  queues:
    "{queue}":
      table: delayed_jobs
      waiting: locked_at is null and failed_at is null
      in_flight: locked_at is not null and failed_at is null
      due: run_at <= utc_timestamp(6)
      expire: update delayed_jobs set locked_at = null, locked_by = null where id = ?
      dead_letter: failed
    failed: { table: delayed_jobs, waiting: failed_at is not null }
  signs: [delayed_jobs]
