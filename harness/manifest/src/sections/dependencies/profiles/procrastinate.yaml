# Procrastinate 3, with its default schema.
procrastinate:
  table: procrastinate_jobs
  # Exclude periodic jobs, which do not belong to any message.
  where: &own not (args ? 'timestamp' and task_name in (select task_name from procrastinate_periodic_defers))
  waiting: status = 'todo'
  in_flight: status = 'doing'
  due: scheduled_at is null or scheduled_at <= now()
  claim: worker_id || ' ' || attempts
  calls: procrastinate_
  bookkeeping:
    - procrastinate_events
    - procrastinate_workers
    - procrastinate_jobs.attempts
    - procrastinate_jobs.scheduled_at
    - procrastinate_jobs.worker_id
procrastinate/failed: { table: procrastinate_jobs, where: *own, waiting: status = 'failed' }
