library: SAQ
versions: "0.26"
commands: [saq]
default_queue: default
is_concurrent: true
redis:
  job_name: '"function": ?"([^"]+)"'
  queues:
    "{queue}":
      list: "saq:{queue}:queued"
      processing: "saq:{queue}:active"
      expire: |
        -- An application can choose another serializer.
        local is_json, record = pcall(cjson.decode, redis.call('GET', job))
        if not is_json or (record.retries or 1) <= (record.attempts or 1) then return 0 end
        redis.call('LREM', key, 1, job)
        redis.call('RPUSH', 'saq:{queue}:queued', job)
  bookkeeping: ["saq:{queue}:stats*", "saq:{queue}:worker_info*", "saq:{queue}:schedule", "saq:{queue}:sweep"]
  signs: [" saq:"]
  recovery: 70s
