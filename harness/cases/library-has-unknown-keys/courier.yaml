library: Courier
default_queue: jobs
redis:
  queues:
    "{queue}": { list: "courier:{queue}", processing: "courier:busy" }
  signs: ["courier:"]
