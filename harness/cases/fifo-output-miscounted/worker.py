import json
import os

from kit.orders import Queue

orders = Queue(os.environ["QUEUE_URL"])
parcels = Queue(orders.url.replace("orders", "parcels.fifo"))

for receipt, order in orders.receive():
    for part in ("books", "toys"):
        body = json.dumps({"order": order["id"], "part": part})
        key = f"{order['id']}-{part}"
        parcels.call("SendMessage", MessageBody=body, MessageGroupId=order["id"], MessageDeduplicationId=key)
    orders.delete(receipt)
