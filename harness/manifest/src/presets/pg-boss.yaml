# pg-boss 10 to 12, with its default schema. All of its queues are in one partitioned table.
library: pg-boss
versions: "10 to 12"
default_queue: jobs
is_concurrent: true
postgres:
  queues:
    "{queue}":
      table: pgboss.job
      # Exclude internal jobs and cron jobs, which do not belong to any message.
      where: &own >-
        left(name, 10) <> '__pgboss__'
        and (name, coalesce(data, 'null')) not in (select name, coalesce(data, 'null') from pgboss.schedule)
      # A failed job's copy in a dead-letter queue may never get a worker.
      waiting: >-
        state in ('created', 'retry')
        and name not in (select dead_letter from pgboss.queue where dead_letter is not null)
      in_flight: state = 'active'
      due: start_after <= now()
      claim: started_on
      # Since version 11, statements name a partition instead of the table.
      calls: pgboss.
      # This stands in for the job's expiration and its retry delay. The next claim counts the retry.
      expire: >-
        with expired as (
        update pgboss.job
        set state = (case when retry_count < retry_limit then 'retry' else 'failed' end)::pgboss.job_state,
        completed_on = case when retry_count >= retry_limit then now() end
        where id = $1::uuid and state = 'active' returning *)
        insert into pgboss.job (name, data)
        select dead_letter, data from expired where state = 'failed' and dead_letter <> name
      dead_letter: failed
    failed: { table: pgboss.job, where: *own, waiting: state = 'failed' }
  # Finished jobs stay in the table, so a repeated enqueue leaves another row.
  bookkeeping: ["pgboss.*"]
  signs: [pgboss.]
  # The columns that follow tell the job's name from a member `name` in its data.
  job_name: '"name": ?"([^"]+)", ?"(?:state": ?"\w+", ?"output|priority": ?-?\d+, ?"data)"'
  # A job expires after 15 minutes. Maintenance is due every two minutes, and can miss one turn.
  recovery: 19m
