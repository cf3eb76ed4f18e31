version: 1
name: counter
build: [musl-gcc -static -o static worker.c, musl-gcc -o musl worker.c]
dependencies:
  redis: { protocol: redis, provide: embedded, address: 11092, queues: { jobs: { list: jobs, processing: busy } } }
processes:
  worker: { command: ./static, consumes: redis/jobs, ready_within: 5s }
messages:
  submit: { queue: redis/jobs, body: { id: "${message.key}" } }
