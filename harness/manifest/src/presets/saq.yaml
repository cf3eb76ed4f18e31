library: SAQ
commands: [saq]
default_queue: default
redis:
  job_name: '"function": ?"([^"]+)"'
  queues:
    "{queue}": { list: "saq:{queue}:queued", processing: "saq:{queue}:active" }
  bookkeeping: ["saq:{queue}:stats*", "saq:{queue}:worker_info*", "saq:{queue}:schedule", "saq:{queue}:sweep"]
  signs: [" saq:"]
  recovery: 70s
