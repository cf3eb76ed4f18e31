library: db-scheduler
versions: "16"
default_queue: tasks
is_concurrent: true
postgres:
  queues:
    "{queue}":
      table: scheduled_tasks
      # The table's key also has `task_name`, but the ID must be a value that the statements contain.
      id: task_instance
      # Exclude static recurring tasks, which do not belong to any message.
      where: &own task_instance <> 'recurring'
      # A row that remains after a success is the next run of a recurring task.
      waiting: not picked and last_success is null and execution_time < '2500-01-01'
      in_flight: picked
      due: execution_time <= now()
      claim: version
      # This stands in for the default `ReviveDeadExecution`, which counts a failure but never gives up.
      # To test a handler of your own, set `limits.recovery`.
      expire: >-
        update scheduled_tasks set picked = false, picked_by = null, last_heartbeat = null,
        execution_time = now(), last_failure = now(),
        consecutive_failures = coalesce(consecutive_failures, 0) + 1, version = version + 1
        where task_instance = $1::text and picked
      dead_letter: failed
    # The library has no failed state. A failure handler can keep a task by moving it to `Schedule.NEVER`.
    failed:
      table: scheduled_tasks
      id: task_instance
      where: *own
      waiting: not picked and consecutive_failures > 0 and execution_time >= '2500-01-01'
  job_name: '"task_name": ?"([^"]+)"'
  # A finished task has no row. The row and the data of a recurring task are the application's state.
  bookkeeping:
    - scheduled_tasks.consecutive_failures
    - scheduled_tasks.execution_time
    - scheduled_tasks.last_failure
    - scheduled_tasks.last_heartbeat
    - scheduled_tasks.last_success
    - scheduled_tasks.picked
    - scheduled_tasks.picked_by
    - scheduled_tasks.version
  # The table's name alone is too common.
  signs: ["scheduled_tasks set picked", "scheduled_tasks where picked"]
  # A task is dead after 30 minutes without a heartbeat, and the check runs every 10 minutes.
  recovery: 41m
