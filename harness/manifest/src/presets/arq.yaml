library: arq
versions: "0.26 and later"
commands: [arq]
default_queue: queue
redis:
  # A job is a pickled dictionary, whose key `f` has the name.
  job_name: '(?s)\x01f\x{FFFD}{2}.([\w.]+)'
  queues:
    "{queue}": { sorted_set: "arq:{queue}", claim: "arq:in-progress:{job}" }
  bookkeeping: ["arq:retry:*", "arq:{queue}:health-check"]
  signs: [" arq:"]
