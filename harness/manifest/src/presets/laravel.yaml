library: Laravel
versions: "8 and 13"
commands: ["queue:work", "queue:listen", artisan horizon]
queue_arguments: [--queue]
default_queue: default
redis:
  default_prefix: ""
  job_name: &name '"displayName\\?":\\?"([^"]*\w)'
  queues:
    "{queue}":
      list: "{prefix}queues:{queue}"
      processing: "{prefix}queues:{queue}:reserved"
      expire: |
        redis.call('ZREM', key, member)
        redis.call('RPUSH', '{prefix}queues:{queue}', member)
        redis.call('RPUSH', '{prefix}queues:{queue}:notify', 1)
    "{queue}-delayed": { sorted_set: "{prefix}queues:{queue}:delayed" }
  bookkeeping: ["{prefix}queues:{queue}:notify"]
  signs: [" {prefix}queues:"]
  recovery: 90s
postgres:
  job_name: *name
  queues:
    "{queue}":
      table: jobs
      where: queue = '{queue}'
      waiting: reserved_at is null
      in_flight: reserved_at is not null
      due: available_at <= extract(epoch from now())
      claim: attempts
  signs: [reserved_at]
  recovery: 90s
mysql:
  job_name: *name
  queues:
    "{queue}":
      table: jobs
      where: queue = '{queue}'
      waiting: reserved_at is null
      in_flight: reserved_at is not null
      due: available_at <= unix_timestamp()
      claim: attempts
  signs: [reserved_at]
  recovery: 90s
sqs:
  job_name: *name
  queues:
    "{queue}": {}
