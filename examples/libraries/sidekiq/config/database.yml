production:
  adapter: postgresql
  host: localhost
  database: shop
  pool: 12
