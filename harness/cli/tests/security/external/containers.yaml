version: 1
name: containers
driver: containers
secrets: { environment: [API_TOKEN] }
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: redis, provide: external, url: "redis://:CANARYexternal@127.0.0.1:36391", queues: { orders: { list: orders } } }
processes:
  worker:
    command:
      - sh
      - -c
      - |
        printf CANA; sleep 0.1; printf 'RYtoken\n'
        printf '%s generated=%s \033]0;PWNED\007\n::error::PWNED\n' "$$REDIS_URL" "$$PGPASSWORD" >&2
        exit 1
    environment: { REDIS_URL: "${queue.url}", PGPASSWORD: "${database.password}", API_TOKEN: CANARYtoken }
    consumes: queue/orders
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
  correlate: { queue: any-value }
