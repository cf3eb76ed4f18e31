production:
  adapter: postgresql
  host: localhost
  database: shop
  pool: 12
test:
  adapter: sqlite3
  database: ":memory:"
