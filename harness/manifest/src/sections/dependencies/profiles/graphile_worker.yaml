# Graphile Worker 0.16 and later: what is given up for good stays locked by nobody.
graphile_worker:
  table: graphile_worker._private_jobs
  # Jobs of the crontab are nobody's.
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
