from kit.patterns import *

ORDERS = os.environ["ORDERS"]
db = database("packed (id text primary key)", "called (batch text primary key)")
client = queue(ORDERS)
for message in receive(client, ORDERS):
    order = json.loads(message["Body"])
    db.execute("insert into packed (id) values (%s) on conflict do nothing", (order["id"],))
    if db.execute("select count(*) from packed").fetchone()[0] == 3:
        if db.execute("insert into called values (%s) on conflict do nothing", (order["batch"],)).rowcount:
            http("POST", os.environ["PARTNER"] + "/batches", {"batch": order["batch"]})
    delete(client, ORDERS, message)
