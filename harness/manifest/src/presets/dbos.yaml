# DBOS Transact, with its default schema. A job is a workflow, whether it was enqueued or started directly. A
# process takes its unfinished workflows up again when it restarts.
library: DBOS
versions: "3"
default_queue: jobs
is_concurrent: true
postgres:
  job_name: '"name": ?"([^"]+)"'
  queues:
    "{queue}":
      table: dbos.workflow_status
      id: workflow_uuid
      # Exclude scheduled workflows, which do not belong to any message.
      where: &own left(workflow_uuid, 6) <> 'sched-'
      waiting: status in ('ENQUEUED', 'DELAYED', 'SUSPENDED')
      in_flight: status = 'PENDING'
      due: status = 'ENQUEUED'
      claim: recovery_attempts
      calls: dbos.
      dead_letter: failed
    failed:
      table: dbos.workflow_status
      id: workflow_uuid
      where: *own
      waiting: status in ('ERROR', 'MAX_RECOVERY_ATTEMPTS_EXCEEDED')
  bookkeeping: ["dbos.*"]
  signs: [dbos.workflow_status]
