# This describes `RedisStreamBroker`. For `ListQueueBroker`, declare a `list` instead.
library: taskiq
commands: [taskiq worker]
default_queue: taskiq
redis:
  job_name: '"task_name": ?"([^"]+)"'
  queues:
    "{queue}": { stream: "{queue}", group: taskiq }
  signs: [XREADGROUP taskiq, "autoclaim:taskiq:"]
