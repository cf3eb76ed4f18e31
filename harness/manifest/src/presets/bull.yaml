library: Bull
default_queue: default
is_concurrent: true
redis:
  queues:
    # Prioritized jobs wait in this list too. The set `priority` only determines their position.
    "{queue}":
      list: "bull:{queue}:wait"
      processing: "bull:{queue}:active"
      expire: |
        redis.call('LREM', 'bull:{queue}:active', 1, job)
        redis.call('DEL', 'bull:{queue}:' .. job .. ':lock')
        redis.call('RPUSH', 'bull:{queue}:wait', job)
      dead_letter: "{queue}-failed"
    # This set also holds retries with a backoff, and the next run of each repeating job.
    "{queue}-delayed": { sorted_set: "bull:{queue}:delayed", recurring: "repeat:" }
    "{queue}-failed": { sorted_set: "bull:{queue}:failed" }
  # Finished jobs are kept by default, so a repeated enqueue leaves another record.
  bookkeeping: ["bull:{queue}:*"]
  # BullMQ has the same prefix, but no key `meta-paused`.
  signs: [":meta-paused bull:"]
  job_name: '(?m)^name\n(.+)$'

  # A lock lasts 30 seconds, and workers look for unlocked jobs every 30 seconds.
  recovery: 60s
