version: 1
name: shop
dependencies:
  database: { protocol: postgres, provide: embedded, address: 5432 }
  redis: { protocol: redis, provide: embedded, address: 6379, uses: rq }
prepare:
  - command: python3 shop.py
    environment: &all { LIBRARY: rq, DATABASE: "postgresql+psycopg://shop@localhost/shop" }
processes:
  web: { command: "gunicorn --preload shop:app", environment: *all, listens: 8000 }
  worker: { command: rq worker, environment: *all, consumes: redis }
messages: { submit: none }
explore: { jobs: { command: echo shop.credit } }
