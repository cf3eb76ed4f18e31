:queues:
  - default
  - mailers
