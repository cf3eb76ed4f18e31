# Graphile Worker 0.16 and later. A permanently failed job stays in the table, unlocked.
graphile_worker:
  table: graphile_worker._private_jobs
  # Exclude cron jobs, which do not belong to any message.
  where: &own payload -> '_cron' is null
  waiting: locked_at is null and attempts < max_attempts
  in_flight: locked_at is not null
  due: run_at <= now()
  claim: locked_at
  calls: graphile_worker
graphile_worker/failed:
  table: graphile_worker._private_jobs
  where: *own
  waiting: locked_at is null and attempts >= max_attempts
