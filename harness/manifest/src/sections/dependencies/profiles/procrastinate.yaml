# procrastinate 3: the table and the functions of its own schema.
procrastinate:
  table: procrastinate_jobs
  # Periodic jobs are nobody's.
  where: &own not (args ? 'timestamp' and task_name in (select task_name from procrastinate_periodic_defers))
  waiting: status = 'todo'
  in_flight: status = 'doing'
  due: scheduled_at is null or scheduled_at <= now()
  claim: worker_id || ' ' || attempts
  calls: procrastinate_
procrastinate/failed: { table: procrastinate_jobs, where: *own, waiting: status = 'failed' }
