library: arq
commands: [arq]
default_queue: queue
redis:
  queues:
    "{queue}": { sorted_set: "arq:{queue}", claim: "arq:in-progress:{job}" }
  bookkeeping: ["arq:retry:*", "arq:{queue}:health-check"]
  signs: [" arq:"]
