# This describes `RedisStreamBroker`. For `ListQueueBroker`, declare a `list` instead.
library: taskiq
versions: "0.12 and 0.13"
commands: [taskiq worker]
default_queue: taskiq
redis:
  job_name: '"task_name": ?"([^"]+)"'
  queues:
    "{queue}": { stream: "{queue}", group: taskiq }
  signs: [XREADGROUP taskiq, "autoclaim:taskiq:"]
  windows:
    - shape: claim-not-released
      after: [XREADGROUP]
      behavior: looks for the tasks of a dead worker only after it has received a new task
      unavoidable: true
      fix: schedule a periodic task, so that the queue is never quiet for long
