library: Symfony Messenger
commands: ["messenger:consume"]
queue_arguments: ["..."]
default_queue: messages
postgres:
  default_queue: default
  queues:
    "{queue}":
      table: messenger_messages
      where: queue_name = '{queue}'
      waiting: delivered_at is null
      in_flight: delivered_at is not null
      due: available_at <= now() at time zone 'utc'
      claim: delivered_at
  signs: [messenger_messages]
  recovery: 1h
mysql:
  default_queue: default
  queues:
    "{queue}":
      table: messenger_messages
      where: queue_name = '{queue}'
      waiting: delivered_at is null
      in_flight: delivered_at is not null
      due: available_at <= utc_timestamp()
      claim: delivered_at
  signs: [messenger_messages]
  recovery: 1h
redis:
  queues:
    "{queue}": { stream: "{queue}", group: symfony }
  signs: [__queue]
amqp:
  queues:
    "{queue}": {}
    # These hold the three retries of the default strategy. Their messages expire back into the queue.
    "delay-{queue}-1": { name: "delay_{queue}_{queue}_1000_retry" }
    "delay-{queue}-2": { name: "delay_{queue}_{queue}_2000_retry" }
    "delay-{queue}-3": { name: "delay_{queue}_{queue}_4000_retry" }
  bookkeeping: ["delay-{queue}-*"]
sqs:
  queues:
    "{queue}": {}
