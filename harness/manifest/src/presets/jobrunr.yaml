library: JobRunr
versions: "9"
default_queue: jobs
is_concurrent: true
postgres:
  queues:
    "{queue}":
      table: jobrunr_jobs
      # Exclude the runs of recurring jobs, which do not belong to any message.
      where: &own recurringjobid is null
      waiting: state in ('AWAITING', 'SCHEDULED', 'ENQUEUED')
      in_flight: state = 'PROCESSING'
      due: state = 'ENQUEUED' or scheduledat <= now() at time zone 'utc'
      # A heartbeat changes `version`, but adds nothing to the history.
      claim: json_array_length(jobasjson::json -> 'jobHistory')
      # This stands in for the check for orphaned jobs, without its backoff. JobRunr reads a job's state
      # and version from the JSON. It saves the job twice, and retries ten times by default.
      expire: >-
        with orphan as (
        select id, jobasjson::jsonb as job, to_char(now() at time zone 'utc', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"') as expired_at,
        (select count(*) from jsonb_array_elements(jobasjson::jsonb -> 'jobHistory') entry where entry ->> 'state' = 'FAILED')
        < coalesce((jobasjson::jsonb ->> 'amountOfRetries')::int, 10) as may_retry
        from jobrunr_jobs where id = $1::text and state = 'PROCESSING' for update)
        update jobrunr_jobs set version = version + 2, updatedat = now() at time zone 'utc',
        state = case when may_retry then 'ENQUEUED' else 'FAILED' end,
        jobasjson = (job || jsonb_build_object('version', version + 2, 'jobHistory', (job -> 'jobHistory')
        || jsonb_build_object('@class', 'org.jobrunr.jobs.states.FailedState', 'state', 'FAILED', 'createdAt', expired_at,
        'message', 'the delivery expired', 'exceptionType', 'java.lang.IllegalThreadStateException',
        'exceptionMessage', 'the delivery expired', 'stackTrace', '', 'doNotRetry', false)
        || case when may_retry
        then jsonb_build_object('@class', 'org.jobrunr.jobs.states.EnqueuedState', 'state', 'ENQUEUED', 'createdAt', expired_at)
        else '[]'::jsonb end))::text
        from orphan where jobrunr_jobs.id = orphan.id
      dead_letter: failed
    # A job that has retries left is saved as `SCHEDULED`.
    failed: { table: jobrunr_jobs, where: *own, waiting: state = 'FAILED' }
  # The JSON is in a text column, so its quotes are escaped. A default name ends with the arguments.
  job_name: '\\"jobName\\": ?\\"([^"\\(]+)'
  bookkeeping: [jobrunr_*]
  signs: [jobrunr_]
  # A job is orphaned after four polls of 15 s. Finding, enqueuing and taking it each need up to one more.
  recovery: 2m
