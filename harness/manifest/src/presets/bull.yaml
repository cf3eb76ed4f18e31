library: Bull
versions: "4"
default_queue: default
is_concurrent: true
redis:
  default_prefix: bull
  queues:
    # Prioritized jobs wait in this list too. The set `priority` only determines their position.
    "{queue}":
      list: "{prefix}:{queue}:wait"
      processing: "{prefix}:{queue}:active"
      expire: |
        redis.call('LREM', '{prefix}:{queue}:active', 1, job)
        redis.call('DEL', '{prefix}:{queue}:' .. job .. ':lock')
        redis.call('RPUSH', '{prefix}:{queue}:wait', job)
      dead_letter: "{queue}-failed"
    # This set also holds retries with a backoff, and the next run of each repeating job.
    "{queue}-delayed": { sorted_set: "{prefix}:{queue}:delayed", recurring: "repeat:" }
    "{queue}-failed": { sorted_set: "{prefix}:{queue}:failed" }
  # Finished jobs are kept by default, so a repeated enqueue leaves another record.
  bookkeeping: ["{prefix}:{queue}:*"]
  # BullMQ has the same prefix, but no key `meta-paused`.
  signs: [":meta-paused {prefix}:"]
  job_name: '(?m)^name\n(.+)$'

  # A lock lasts 30 seconds, and workers look for unlocked jobs every 30 seconds.
  recovery: 60s
