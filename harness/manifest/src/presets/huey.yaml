# The queue's name is the name of the `Huey` instance. huey deletes a task when it delivers it.
library: huey
versions: "2.5 and 3"
commands: [huey_consumer, huey_consumer.py, run_huey]
default_queue: huey
redis:
  # A job is a pickled tuple, in which the name follows the ID.
  job_name: '(?s)\$[0-9a-f-]{36}\x{FFFD}{2}.([\w.]+)'
  queues:
    "{queue}": { list: "huey.redis.{queue}" }
  signs: [" huey."]
  windows:
    - shape: acknowledged-too-early
      after: [BRPOP, RPOP]
      behavior: removes a task from Redis when it fetches the task
      unavoidable: true
      fix: enqueue unfinished work again from a periodic task
