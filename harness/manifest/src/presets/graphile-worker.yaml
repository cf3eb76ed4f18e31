# Graphile Worker 0.16 and later. A permanently failed job stays in the table, unlocked.
# There is no `job_name`, because a row has only the number of its task.
library: Graphile Worker
versions: "0.16 to 0.18"
commands: [graphile-worker]
default_queue: jobs
is_concurrent: true
postgres:
  queues:
    "{queue}":
      table: graphile_worker._private_jobs
      # Exclude cron jobs, which do not belong to any message.
      where: &own payload -> '_cron' is null
      waiting: locked_at is null and attempts < max_attempts
      in_flight: locked_at is not null
      due: run_at <= now()
      claim: locked_at
      calls: graphile_worker
      # A job also locks its named queue. The claim has counted the attempt, so a job that is
      # unlocked in its last attempt has failed.
      expire: >-
        with unlocked as (
        update graphile_worker._private_jobs set locked_at = null, locked_by = null
        where id = $1::bigint and locked_at is not null returning job_queue_id)
        update graphile_worker._private_job_queues set locked_at = null, locked_by = null
        where id in (select job_queue_id from unlocked)
      dead_letter: failed
    failed:
      table: graphile_worker._private_jobs
      where: *own
      waiting: locked_at is null and attempts >= max_attempts
  bookkeeping: ["graphile_worker.*"]
  signs: [graphile_worker]
  # A lock lasts four hours, and workers look for old locks every eight to ten minutes.
  recovery: 250m
