library: Kit
default_queue: orders
redis:
  queues:
    "{queue}": { list: "{queue}", processing: "{queue}:doing" }
  signs: [":doing"]
