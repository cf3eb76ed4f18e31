# Django's own tasks, with the database backend of django-tasks-db. All queues share one table. A task that
# raises an exception has failed for good, unless it enqueues itself again.
library: Django Tasks
versions: "0.13"
commands: [db_worker]
default_queue: jobs
postgres:
  job_name: '"task_path": ?"([^"]+)"'
  queues:
    "{queue}":
      table: &table django_tasks_database_dbtaskresult
      waiting: status = 'READY'
      in_flight: status = 'RUNNING'
      # A task without a delay has the year 9999.
      due: run_after <= now() or run_after >= '9000-01-01'
      claim: started_at
      dead_letter: failed
    failed: { table: *table, waiting: status = 'FAILED' }
  # Finished tasks stay in the table, so a repeated enqueue leaves another row.
  bookkeeping: [*table]
  signs: [*table]
  windows:
    - shape: claim-not-released
      after: [*table]
      behavior: leaves the task of a dead worker in the state `RUNNING`
      fix: set tasks that have been `RUNNING` for too long back to `READY` from a periodic job
