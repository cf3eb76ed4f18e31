library: Celery
versions: "5"
commands: [celery]
queue_arguments: [-Q, --queues]
has_registry: true
default_queue: celery
redis:
  job_name: &name '"task": ?"([^"]+)"'
  queues:
    "{queue}":
      list: "{queue}"
      processing: unacked
      expire: |
        redis.call('HDEL', key, member)
        redis.call('ZREM', 'unacked_index', member)
        redis.call('RPUSH', '{queue}', job)
  bookkeeping: [_kombu.*, unacked_index, unacked_mutex]
  signs: [" _kombu.binding.", " unacked_index"]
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
