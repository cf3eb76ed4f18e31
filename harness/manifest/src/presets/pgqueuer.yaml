# Finished jobs are moved from the queue's table to a log table.
library: PgQueuer
versions: "1 and 2"
commands: [pgq run]
default_queue: jobs
is_concurrent: true
postgres:
  job_name: '"entrypoint": ?"([^"]+)"'
  queues:
    "{queue}":
      table: pgqueuer
      waiting: status = 'queued'
      in_flight: status = 'picked'
      due: execute_after <= now()
      claim: queue_manager_id
      # The versions without `attempts` take a job from its worker only if `retry_timer` is set.
      # An insert wakes the workers, even if it has no rows. They would poll only after 30 s.
      expire: >-
        with expired as (
        update pgqueuer set status = 'queued', queue_manager_id = null
        where id = $1::bigint and status = 'picked' and to_jsonb(pgqueuer) ? 'attempts')
        insert into pgqueuer (entrypoint) select '' where false
      expire_on_exit: false
  bookkeeping: [pgqueuer_log, pgqueuer_statistics]
  signs: [pgqueuer]
  windows:
    - shape: claim-not-released
      after: [pgqueuer]
      behavior: leaves the job of a dead worker in the state `picked`, by default
      fix: set `retry_timer` on the entrypoint
