# All of GoodJob's queues share one table. A worker claims a job with an advisory lock, and then
# records the claim in the job's row.
library: GoodJob
versions: "4"
commands: [good_job]
default_queue: jobs
is_concurrent: true
postgres:
  # For a mail, the first argument is the mailer.
  job_name: '(?:^.*"job_class": ?"ActionMailer::.*?"arguments": ?\[|"job_class": ?)"([\w:]+)"'
  queues:
    "{queue}":
      table: good_jobs
      # Exclude cron jobs, which do not belong to any message.
      where: &own cron_key is null
      waiting: finished_at is null and locked_by_id is null
      in_flight: finished_at is null and locked_by_id is not null
      due: coalesce(scheduled_at, created_at) <= now() at time zone 'utc'
      claim: locked_at
      # The lock has no timeout, so a running worker loses it only with its connection.
      # `pg_notify` wakes the workers before their next poll.
      expire: >-
        with released as (
        update good_jobs set locked_by_id = null, locked_at = null
        where id = $1::uuid and finished_at is null
        returning queue_name, ('x' || left(md5('good_jobs-' || id), 16))::bit(64)::bigint as key)
        select pg_notify('good_job', json_build_object('queue_name', queue_name)::text),
        (select count(pg_terminate_backend(pid)) from pg_locks
        where locktype = 'advisory' and (classid::bigint << 32 | objid::bigint) = key
        and database = (select oid from pg_database where datname = current_database()))
        from released
      dead_letter: failed
    failed:
      table: good_jobs
      where: *own
      waiting: finished_at is not null and error is not null
  bookkeeping: [good_jobs, "good_job_*"]
  signs: [good_job]
  # Workers poll every ten seconds.
  recovery: 10s
  windows:
    - shape: crash-loop
      behavior: runs an interrupted job again without counting that as an error, by default
      fix: include `GoodJob::ActiveJobExtensions::InterruptErrors`, and limit `GoodJob::InterruptError` with `retry_on`
