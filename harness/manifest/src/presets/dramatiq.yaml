library: Dramatiq
versions: "2"
commands: [dramatiq]
queue_arguments: [-Q..., --queues...]
has_registry: true
default_queue: default
redis:
  job_name: &name '"actor_name": ?"([^"]+)"'
  queues:
    "{queue}":
      list: "dramatiq:{queue}"
      processing: "dramatiq:__acks__.*.{queue}"
      expire: redis.call('SREM', key, job); redis.call('RPUSH', 'dramatiq:{queue}', job)
      # One poll in a thousand looks for dead workers, so no horizon is sure to see that.
      expire_on_exit: true
      dead_letter: "{queue}-dead"
    "{queue}-delayed":
      list: "dramatiq:{queue}.DQ"
      processing: "dramatiq:__acks__.*.{queue}.DQ"
      expire: redis.call('SREM', key, job); redis.call('RPUSH', 'dramatiq:{queue}.DQ', job)
      expire_on_exit: true
    "{queue}-dead": { sorted_set: "dramatiq:{queue}.XQ" }
  # Each process keeps its metrics in files that are named after its PID.
  bookkeeping: ["dramatiq:__heartbeats__", &metrics /tmp/dramatiq-prometheus]
  signs: ["EVAL dramatiq"]
  recovery: 1h
  windows:
    - &loop
      shape: crash-loop
      behavior: counts only a raised error as a retry, and has no limit for a message whose worker dies
      fix: commit a count of starts before the work, as `ship_or_quarantine` does in examples/libraries/python/shop.py
amqp:
  job_name: *name
  queues:
    "{queue}": { dead_letter: "{queue}-dead" }
    "{queue}-delayed": { name: "{queue}.DQ" }
    "{queue}-dead": { name: "{queue}.XQ" }
  bookkeeping: [*metrics]
  signs: [.DQ, -delayed]
  windows: [*loop]
sqs:
  job_name: *name
  queues:
    "{queue}": {}
  bookkeeping: [*metrics]
  windows: [*loop]
