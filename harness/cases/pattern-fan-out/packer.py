from kit.patterns import *

PARCELS = os.environ["PARTS"]
db = database("packed (id text primary key)")
client = queue(PARCELS)
for message in receive(client, PARCELS):
    order = json.loads(message["Body"])["part"]
    db.execute("insert into packed (id) values (%s) on conflict do nothing", (order,))
    delete(client, PARCELS, message)
