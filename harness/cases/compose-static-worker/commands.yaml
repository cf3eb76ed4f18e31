version: 1
name: counter
driver: containers
build:
  - musl-gcc -static -o worker worker.c
  - musl-gcc -static -o client client.c
  - docker build -q -f commands.Dockerfile -t case-commands .
dependencies:
  redis: { protocol: redis, provide: embedded, address: [redis, 6379], queues: { jobs: { list: jobs, processing: busy } } }
prepare:
  - { command: [client, redis, PING], image: case-commands }
processes:
  worker: { command: [worker], consumes: redis/jobs, container: { image: case-commands } }
messages:
  submit: { command: [client, localhost, LPUSH, jobs, '{"id": "${message.key}"}'], image: case-commands }
operator:
  reset: { command: [client, redis, DEL, count], image: case-commands }
