# Procrastinate 3, with its default schema. It does not retry the job of a dead worker by itself.
library: Procrastinate
versions: "3"
commands: [procrastinate]
queue_arguments: [-q, --queues]
default_queue: jobs
postgres:
  job_name: '"task_name": ?"([^"]+)"'
  queues:
    "{queue}":
      table: procrastinate_jobs
      # Exclude periodic jobs, which do not belong to any message.
      where: &own not (args ? 'timestamp' and task_name in (select task_name from procrastinate_periodic_defers))
      waiting: status = 'todo'
      in_flight: status = 'doing'
      due: scheduled_at is null or scheduled_at <= now()
      # Every retry counts an attempt. The column `worker_id` came only with 3.1.
      claim: attempts
      calls: procrastinate_
      dead_letter: failed
    failed: { table: procrastinate_jobs, where: *own, waiting: status = 'failed' }
  # Finished jobs stay in the table, and a periodic task adds one at any moment.
  bookkeeping: ["procrastinate_*"]
  signs: [procrastinate_]
  windows:
    - shape: claim-not-released
      after: [procrastinate_fetch_job]
      behavior: leaves the job of a dead worker in the state `doing`
      fix: call `get_stalled_jobs` and `retry_job` from a periodic task
