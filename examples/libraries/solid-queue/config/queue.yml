production:
  dispatchers: [{ polling_interval: 1 }]
  workers: [{ queues: "*", threads: 3, polling_interval: 1 }]
