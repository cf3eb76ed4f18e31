# All of Solid Queue's queues share one table of jobs. A job's state is a row in another table.
library: Solid Queue
versions: "1"
commands: ["solid_queue:start"]
default_queue: jobs
is_concurrent: true
postgres:
  # For a mail, the first argument is the mailer.
  job_name: '(?:^.*\\"job_class\\":\\"ActionMailer::.*?\\"arguments\\":\[\\|"class_name": ?)"([\w:]+)'
  queues:
    "{queue}":
      table: solid_queue_jobs
      # Exclude recurring jobs, which do not belong to any message.
      where: &own id not in (select job_id from solid_queue_recurring_executions)
      waiting: >-
        id in (select job_id from solid_queue_ready_executions
        union all select job_id from solid_queue_scheduled_executions
        union all select job_id from solid_queue_blocked_executions)
      in_flight: id in (select job_id from solid_queue_claimed_executions)
      due: coalesce(scheduled_at, created_at) <= now() at time zone 'utc'
      calls: solid_queue_
      dead_letter: failed
    failed:
      table: solid_queue_jobs
      where: *own
      waiting: id in (select job_id from solid_queue_failed_executions)
  bookkeeping: ["solid_queue_*"]
  signs: [solid_queue_]
  # A process counts as dead after five minutes, and supervisors look for such processes every five.
  recovery: 11m
  # The job is stuck until a supervisor notices the crash, and lost afterwards.
  windows:
    - shape: claim-not-released
      after: &claim [solid_queue_claimed_executions]
      behavior: &behavior marks the job of a dead worker as failed, and does not run it again
      unavoidable: true
      fix: &fix retry the jobs that have failed with `ProcessPrunedError`, `ProcessExitError` or `ProcessMissingError`
    - { shape: marked-too-early, after: *claim, behavior: *behavior, unavoidable: true, fix: *fix }
