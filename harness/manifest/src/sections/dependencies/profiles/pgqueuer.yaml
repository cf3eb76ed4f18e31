# PgQueuer: rows leave the table when their job is over, and go to a log.
pgqueuer:
  table: pgqueuer
  waiting: status = 'queued'
  in_flight: status = 'picked'
  due: execute_after <= now()
  claim: queue_manager_id
pgqueuer/failed: { table: pgqueuer, waiting: status = 'failed' }
