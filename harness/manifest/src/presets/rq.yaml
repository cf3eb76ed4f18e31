# RQ does not run the job of a dead worker again, unless the job has retries left.
library: RQ
versions: "2 and 3"
commands: [rq worker, rqworker]
queue_arguments: ["..."]
default_queue: default
redis:
  # The queue has only IDs. The worker then reads the hash of the job.
  job_name: '(?m)^description\n([\w.]+)\('
  queues:
    "{queue}":
      list: "rq:queue:{queue}"
      processing: ["rq:queue:{queue}:intermediate", "rq:wip:{queue}"]
      expire: |
        local record = 'rq:job:' .. job
        local retries = tonumber(redis.call('HGET', record, 'retries_left')) or 0
        if key ~= 'rq:wip:{queue}' or retries == 0 then return 0 end
        redis.call('ZREM', key, member)
        redis.call('HSET', record, 'status', 'queued', 'retries_left', retries - 1)
        redis.call('RPUSH', 'rq:queue:{queue}', job)
  # A finished job leaves its registry after 500 s, so a slow recovery may find that empty.
  bookkeeping: ["rq:finished:*", "rq:worker:*", "rq:workers*", "rq:queues", "rq:clean_registries:*", "rq:execution*", "rq:scheduler*"]
  signs: [" rq:"]
  windows:
    - shape: claim-not-released
      after: [LMOVE, BLPOP, LPOP]
      behavior: runs the job of a dead worker again only if the job has retries left
      fix: enqueue the job with `retry=Retry(max=3)`
