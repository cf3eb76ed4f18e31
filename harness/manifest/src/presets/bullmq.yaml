library: BullMQ
default_queue: default
is_concurrent: true
redis:
  queues:
    "{queue}":
      list: "bull:{queue}:wait"
      processing: "bull:{queue}:active"
      expire: |
        redis.call('LREM', 'bull:{queue}:active', 1, job)
        redis.call('DEL', 'bull:{queue}:' .. job .. ':lock')
        redis.call('RPUSH', 'bull:{queue}:wait', job)
        -- Idle workers block on the marker, not on the list.
        redis.call('ZADD', 'bull:{queue}:marker', 0, 0)
      dead_letter: "{queue}-failed"
    # This set also holds retries with a backoff, and the next run of each repeating job.
    "{queue}-delayed": { sorted_set: "bull:{queue}:delayed", recurring: "repeat:" }
    "{queue}-prioritized": { sorted_set: "bull:{queue}:prioritized" }
    # A parent in a flow waits here until its children have finished. One that stays is unfinished work.
    "{queue}-parents": { sorted_set: "bull:{queue}:waiting-children" }
    "{queue}-failed": { sorted_set: "bull:{queue}:failed" }
  # Finished jobs are kept by default, so a repeated enqueue leaves another record.
  bookkeeping: ["bull:{queue}:*"]
  # Bull has the same prefix, but its scripts get no key `meta`.
  signs: [":meta bull:"]
  # The script that takes a job returns the fields of its hash.
  job_name: '(?m)^name\n(.+)$'
  # A lock lasts 30 seconds, and workers look for unlocked jobs every 30 seconds.
  recovery: 60s
