library: BullMQ
versions: "5 and 6"
default_queue: default
is_concurrent: true
redis:
  default_prefix: bull
  queues:
    "{queue}":
      list: "{prefix}:{queue}:wait"
      processing: "{prefix}:{queue}:active"
      expire: |
        redis.call('LREM', '{prefix}:{queue}:active', 1, job)
        redis.call('DEL', '{prefix}:{queue}:' .. job .. ':lock')
        redis.call('RPUSH', '{prefix}:{queue}:wait', job)
        -- Idle workers block on the marker, not on the list.
        redis.call('ZADD', '{prefix}:{queue}:marker', 0, 0)
      dead_letter: "{queue}-failed"
    # This set also holds retries with a backoff, and the next run of each repeating job.
    "{queue}-delayed": { sorted_set: "{prefix}:{queue}:delayed", recurring: "repeat:" }
    "{queue}-prioritized": { sorted_set: "{prefix}:{queue}:prioritized" }
    # A parent in a flow waits here until its children have finished. One that stays is unfinished work.
    "{queue}-parents": { sorted_set: "{prefix}:{queue}:waiting-children" }
    "{queue}-failed": { sorted_set: "{prefix}:{queue}:failed" }
  # Finished jobs are kept by default, so a repeated enqueue leaves another record.
  bookkeeping: ["{prefix}:{queue}:*"]
  # Bull has the same prefix, but its scripts get no key `meta`.
  signs: [":meta {prefix}:"]
  # The script that takes a job returns the fields of its hash.
  job_name: '(?m)^name\n(.+)$'
  # A lock lasts 30 seconds, and workers look for unlocked jobs every 30 seconds.
  recovery: 60s
