library: Celery
versions: "5"
commands: [celery]
queue_arguments: [-Q, --queues]
has_registry: true
default_queue: celery
# Two workers with one node name would ask RabbitMQ for the same exclusive queue. `--hostname` overrides this.
instance_environment: { CELERY_WORKER_HOSTNAME: "celery{instance}@%h" }
redis:
  # The transport option `global_keyprefix`.
  default_prefix: ""
  job_name: &name '"task": ?"([^"]+)"'
  queues:
    "{queue}":
      # Each priority has a list. The first separator is the default, and Celery's guide suggests the second.
      list: [
        "{prefix}{queue}",
        "{prefix}{queue}\x06\x161", "{prefix}{queue}\x06\x162", "{prefix}{queue}\x06\x163", "{prefix}{queue}\x06\x164",
        "{prefix}{queue}\x06\x165", "{prefix}{queue}\x06\x166", "{prefix}{queue}\x06\x167", "{prefix}{queue}\x06\x168", "{prefix}{queue}\x06\x169",
        "{prefix}{queue}:1", "{prefix}{queue}:2", "{prefix}{queue}:3", "{prefix}{queue}:4",
        "{prefix}{queue}:5", "{prefix}{queue}:6", "{prefix}{queue}:7", "{prefix}{queue}:8", "{prefix}{queue}:9",
      ]
      processing: "{prefix}unacked"
      expire: |
        redis.call('HDEL', key, member)
        redis.call('ZREM', '{prefix}unacked_index', member)
        redis.call('RPUSH', '{prefix}{queue}', job)
  bookkeeping: ["{prefix}_kombu.*", "{prefix}unacked_index", "{prefix}unacked_mutex"]
  signs: [" {prefix}_kombu.binding.", " {prefix}unacked_index"]
  recovery: 1h
  windows:
    - &early-ack
      shape: acknowledged-too-early
      after: [HDEL, ZREM, basic.ack, DeleteMessage]
      behavior: acknowledges a task before it runs, by default
      fix: >-
        set `task_acks_late = True` and `task_reject_on_worker_lost = True`; a task can then run twice, and
        one that kills its process returns for ever, so also count its starts, as `ship_or_quarantine` does in
        examples/libraries/python/shop.py
    - &loop
      shape: crash-loop
      behavior: requeues a task whose process has died without counting that as a retry
      fix: commit a count of starts before the work, as `ship_or_quarantine` does in examples/libraries/python/shop.py
    - shape: acknowledged-too-early
      after: [BRPOP]
      behavior: pops a task from Redis before it records the task as unacknowledged
      unavoidable: true
      fix: use RabbitMQ or SQS as the broker
amqp:
  job_name: *name
  queues:
    "{queue}": {}
  signs: [" celery"]
  windows: [*early-ack, *loop]
sqs:
  job_name: *name
  queues:
    "{queue}": {}
  windows: [*early-ack, *loop]
