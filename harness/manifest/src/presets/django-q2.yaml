# The queue's name is the name of the cluster.
library: Django Q2
versions: "1"
commands: [qcluster]
default_queue: default
postgres:
  default_queue: jobs
  queues:
    "{queue}":
      table: django_q_ormq
      waiting: lock <= now()
      in_flight: lock > now()
      claim: lock
      expire: update django_q_ormq set lock = now() where id = $1::bigint
  bookkeeping: [django_q_task]
  signs: [django_q_ormq]
  recovery: 60s
mysql:
  default_queue: jobs
  queues:
    "{queue}": { table: django_q_ormq, waiting: "`lock` <= utc_timestamp(6)", in_flight: "`lock` > utc_timestamp(6)", claim: "`lock`" }
  bookkeeping: [django_q_task]
  signs: [django_q_ormq]
  recovery: 60s
redis:
  queues:
    "{queue}": { list: "django_q:{queue}:q" }
  bookkeeping: ["django_q:{queue}:cluster*"]
  signs: [" django_q:"]
  windows:
    - shape: acknowledged-too-early
      after: [BLPOP]
      behavior: removes a task from Redis when it fetches the task
      fix: use a broker that supports receipts, such as the `orm` broker
