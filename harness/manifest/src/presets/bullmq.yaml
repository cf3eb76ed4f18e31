library: BullMQ
default_queue: default
redis:
  queues:
    "{queue}": { list: "bull:{queue}:wait", processing: "bull:{queue}:active", dead_letter: "{queue}-failed" }
    "{queue}-delayed": { sorted_set: "bull:{queue}:delayed" }
    "{queue}-failed": { sorted_set: "bull:{queue}:failed" }
  bookkeeping:
    - bull:{queue}:events
    - bull:{queue}:id
    - bull:{queue}:marker
    - bull:{queue}:meta
    - bull:{queue}:metrics*
    - bull:{queue}:pc
    - bull:{queue}:stalled*
    # A repeated enqueue shifts the IDs of all later jobs, so an ID says nothing about the arguments.
    - bull:{queue}:*.data
    # These fields of a job count its attempts and record its last error.
    - bull:{queue}:*.atm
    - bull:{queue}:*.ats
    - bull:{queue}:*.attemptsMade
    - bull:{queue}:*.delay
    - bull:{queue}:*.failedReason
    - bull:{queue}:*.stacktrace
    - bull:{queue}:*.stalledCounter
    - bull:{queue}:*.stc
  signs: [" bull:"]
  recovery: 60s
