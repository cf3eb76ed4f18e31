import sqlite3

with sqlite3.connect("shop.sqlite3") as db:
    db.execute("create table stock as select 1000 as copies")
