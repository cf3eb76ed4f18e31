version: 1
name: forked-ruby-worker
dependencies:
  redis: { protocol: redis, provide: embedded, address: 11095, queues: { jobs: { list: jobs } } }
processes:
  worker: { command: ruby worker.rb, consumes: redis/jobs }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
limits: { horizon: 10m }
files: { allow: [starts.log] }
