# apalis-postgres 1. All of its queues are in one table, and each has one type of job.
library: apalis
versions: "1"
default_queue: jobs
is_concurrent: true
postgres:
  job_name: '"job_type": ?"([^"]+)"'
  queues:
    "{queue}":
      table: apalis.jobs
      waiting: status = 'Pending' or status = 'Failed' and attempts < max_attempts
      # A worker's poll sets `Queued`, and the start of the job sets `Running`.
      in_flight: status in ('Queued', 'Running')
      due: run_at <= now()
      claim: lock_by || ' ' || attempts
      calls: apalis.
      expire: >-
        update apalis.jobs set status = 'Pending', lock_by = null, lock_at = null, attempts = attempts + 1
        where id = $1 and status in ('Queued', 'Running')
      dead_letter: failed
    failed:
      table: apalis.jobs
      waiting: status = 'Killed' or status = 'Failed' and attempts >= max_attempts
  bookkeeping: ["apalis.*"]
  signs: [apalis.]
  # A worker counts as dead after ten heartbeats of 30 s, and the check comes with the next one.
  recovery: 6m
  windows:
    - shape: crash-loop
      behavior: requeues the job of a dead worker without looking at `max_attempts`
      fix: commit a count of starts before the work, and set the job aside above a limit
