version: 1
name: shop
prepare: [python3 manage.py migrate --run-syncdb]
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, uses: celery }
processes:
  worker:
    command: celery -A shop.tasks worker -c 1 --without-mingle --without-gossip
    ready_within: 1m
    consumes: redis
messages: { submit: none }
