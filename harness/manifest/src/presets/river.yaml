# All of River's queues and priorities share one table.
library: River
versions: "0.51 and 0.52"
default_queue: jobs
is_concurrent: true
postgres:
  queues:
    "{queue}":
      table: river_job
      # Exclude periodic jobs, which do not belong to any message.
      where: &own metadata -> 'periodic' is null
      waiting: state in ('available', 'pending', 'retryable', 'scheduled')
      in_flight: state = 'running'
      due: state <> 'pending' and scheduled_at <= now()
      claim: attempt
      # This stands in for the rescuer, without its backoff.
      expire: >-
        update river_job set
        state = (case when metadata -> 'cancel_attempted_at' is not null then 'cancelled'
        when attempt >= max_attempts then 'discarded' else 'available' end)::river_job_state,
        finalized_at = case when metadata -> 'cancel_attempted_at' is not null or attempt >= max_attempts then now() end,
        errors = array_append(errors, jsonb_build_object('at', now(), 'attempt', attempt, 'error', 'the delivery expired'))
        where id = $1::bigint and state = 'running'
      dead_letter: failed
    failed:
      table: river_job
      where: *own
      # A job that gives up with `JobCancel` has failed. One that a client has cancelled has not.
      waiting: state = 'discarded' or (state = 'cancelled' and metadata -> 'cancel_attempted_at' is null)
  # The next column tells the job's `kind` from an argument with that name.
  job_name: '"kind": ?"([^"]+)", ?"(?:tags|metadata)"'
  bookkeeping: [river_client, river_client_queue, river_job, river_leader, river_migration, river_notification, river_queue]
  signs: [river_job]
  # `RescueStuckJobsAfter` is one hour, and the rescuer runs every 30 seconds.
  recovery: 61m
