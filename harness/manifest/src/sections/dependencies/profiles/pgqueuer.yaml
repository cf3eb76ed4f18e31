# PgQueuer. Finished jobs are moved from this table to a log table.
pgqueuer:
  table: pgqueuer
  waiting: status = 'queued'
  in_flight: status = 'picked'
  due: execute_after <= now()
  claim: queue_manager_id
  bookkeeping: [pgqueuer_log, pgqueuer_statistics]
pgqueuer/failed: { table: pgqueuer, waiting: status = 'failed' }
