import uuid

from kit.workers import *

SCHEMA = """create table orders (id serial primary key, public_id uuid, name text unique);
create table outbox (id serial primary key, order_id int references orders, taken bool default false);
create table invoices (id serial primary key, order_id int references orders);"""
ORDER = "insert into orders (name, public_id) values (%s, %s) on conflict do nothing returning id"


def api():
    db = database()

    def accept(order):
        with db.transaction():
            if row := db.execute(ORDER, [order["name"], uuid.uuid4()]).fetchone():
                db.execute("insert into outbox (order_id) values (%s)", row)
        return db.execute("select public_id::text from orders where name = %s", [order["name"]]).fetchone()[0]

    serve(accept)


def work():
    db = database()
    while True:
        if row := db.execute("select id, order_id from outbox where not taken limit 1").fetchone():
            db.execute("update outbox set taken = true where id = %s", row[:1])
            db.execute("insert into invoices (order_id) values (%s)", row[1:])
        else:
            time.sleep(0.2)


main(globals())
