# Finished jobs are moved from the queue's table to a log table.
library: PgQueuer
commands: [pgq run]
default_queue: jobs
postgres:
  queues:
    "{queue}":
      table: pgqueuer
      waiting: status = 'queued'
      in_flight: status = 'picked'
      due: execute_after <= now()
      claim: queue_manager_id
  bookkeeping: [pgqueuer_log, pgqueuer_statistics]
  signs: [pgqueuer]
