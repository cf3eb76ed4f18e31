version: 1
name: shop
prepare: [python3 manage.py migrate]
dependencies:
  database: { protocol: postgres, provide: embedded, address: db }
  redis: { protocol: redis, provide: embedded, address: redis, uses: celery }
processes:
  web: { command: python3 manage.py runserver --noreload 8000, listens: 8000, ready_within: 1m }
  worker: { command: celery -A shop.jobs worker -c 1 --without-mingle --without-gossip, consumes: redis, ready_within: 1m }
messages:
  submit: none
