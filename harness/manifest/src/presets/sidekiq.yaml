# Sidekiq deletes a job when it delivers it. The harness finds the sets `retry` and `schedule` in
# the traffic, and waits for the jobs in them.
library: Sidekiq
versions: "6 and 8"
commands: [sidekiq]
queue_arguments: [-q, --queue]
default_queue: default
redis:
  # Active Job has one class for all jobs, and names the real one in `wrapped`. For a mail, the first argument
  # is the mailer.
  job_name: '(?:^.*"job_class":"ActionMailer::.*?"arguments":\[|^.*"wrapped":|"class":)"([^"]+)"'
  queues:
    "{queue}": { list: "queue:{queue}", dead_letter: dead }
    dead: { sorted_set: dead }
  # The keys that start with `j|` and `h|` are the job metrics of Sidekiq 8.
  bookkeeping: ["stat:processed*", "stat:failed*", "j|*|*", "h|*-*:*", processes, process_cleanup, queues]
  signs: [" stat:processed", SADD processes, "SADD queues"]
  recovery: 40s
  windows:
    - shape: acknowledged-too-early
      after: [BRPOP]
      behavior: removes a job from Redis when it fetches the job
      unavoidable: true
      fix: use `super_fetch` of Sidekiq Pro, or enqueue unfinished work again from a periodic job
