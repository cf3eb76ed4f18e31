library: delayed_job
versions: "4.1"
commands: ["jobs:work", delayed_job]
queue_arguments: [--queue, --queues]
default_queue: jobs
postgres:
  # For a mail, the first argument is the mailer.
  job_name: &name '(?s)(?:^.*job_class: ActionMailer::.*?arguments:\\n *- |^.*job_class: |!ruby/(?:object|struct):)([\w:]+)'
  queues:
    "{queue}":
      table: delayed_jobs
      waiting: locked_at is null and failed_at is null
      in_flight: locked_at is not null and failed_at is null
      due: run_at <= now() at time zone 'utc'
      insert: >-
        insert into delayed_jobs (handler, run_at, created_at, updated_at)
        select $1, utc, utc, utc from timezone('utc', now()) as utc returning id
      # This stands in for `max_run_time`, which is four hours by default.
      expire: update delayed_jobs set locked_at = null, locked_by = null where id = $1::bigint
      dead_letter: failed
    failed: { table: delayed_jobs, waiting: failed_at is not null }
  signs: [delayed_jobs]
  windows:
    - &loop
      shape: crash-loop
      behavior: counts only a raised error as an attempt, and has no limit for a job whose worker dies
      fix: commit a count of starts before the work, and set the job aside above a limit
mysql:
  job_name: *name
  queues:
    "{queue}":
      table: delayed_jobs
      waiting: locked_at is null and failed_at is null
      in_flight: locked_at is not null and failed_at is null
      due: run_at <= utc_timestamp(6)
      insert: >-
        insert into delayed_jobs (handler, run_at, created_at, updated_at)
        values (?, utc_timestamp(), utc_timestamp(), utc_timestamp())
      expire: update delayed_jobs set locked_at = null, locked_by = null where id = ?
      dead_letter: failed
    failed: { table: delayed_jobs, waiting: failed_at is not null }
  signs: [delayed_jobs]
  windows: [*loop]
