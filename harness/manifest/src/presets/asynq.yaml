# Each priority is a queue of its own. A periodic task is not enqueued until it is due.
library: asynq
versions: "0.26"
default_queue: default
is_concurrent: true
redis:
  queues:
    # The outer braces are part of the key, as in `asynq:{default}:pending`.
    "{queue}":
      list: "asynq:{{queue}}:pending"
      processing: "asynq:{{queue}}:active"
      # Unlike asynq's recoverer, this does not use up a retry, because that count is in Protobuf.
      expire: |
        redis.call('LREM', 'asynq:{{queue}}:active', 0, job)
        redis.call('ZREM', 'asynq:{{queue}}:lease', job)
        redis.call('HSET', 'asynq:{{queue}}:t:' .. job, 'state', 'pending')
        redis.call('RPUSH', 'asynq:{{queue}}:pending', job)
      dead_letter: "{queue}-archived"
    "{queue}-scheduled": { sorted_set: "asynq:{{queue}}:scheduled" }
    "{queue}-retry": { sorted_set: "asynq:{{queue}}:retry" }
    "{queue}-archived": { sorted_set: "asynq:{{queue}}:archived" }
  # A task starts with its type in Protobuf: a tag, a length and the text. The tag of the payload or ID follows.
  job_name: '(?s)\x0A.([ -~]+)[\x12\x1A]'
  bookkeeping: ["asynq:*"]
  signs: [" asynq:"]
  # A lease lasts 30 s and has 30 s of grace. The check runs every 60 s, and the retry takes up to 50 s.
  recovery: 3m
