# Graphile Worker 0.16 and later. A permanently failed job stays in the table, unlocked.
library: Graphile Worker
commands: [graphile-worker]
default_queue: jobs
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
      dead_letter: failed
    failed:
      table: graphile_worker._private_jobs
      where: *own
      waiting: locked_at is null and attempts >= max_attempts
  signs: [graphile_worker]
