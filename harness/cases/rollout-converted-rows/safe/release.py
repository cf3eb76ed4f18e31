MIGRATION = """alter table orders add column if not exists note text;
update orders set status = 'open' where status = 'new'"""
OPEN = "open"
SHIPPABLE = ["new", "open"]
