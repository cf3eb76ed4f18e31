version: 1
name: shop
dependencies:
  database: { protocol: mysql, provide: embedded, address: 3306 }
  redis: { protocol: redis, provide: embedded, address: 6379, uses: dramatiq }
prepare:
  - command: python3 shop.py
    environment: &all { LIBRARY: dramatiq, DATABASE: "mysql+pymysql://shop@localhost/shop" }
processes:
  web: { command: "gunicorn --preload shop:app", environment: *all, listens: 8000 }
  worker: { command: dramatiq shop -p 1 -t 1, environment: *all, consumes: redis }
messages: { submit: none }
