import contextlib
import os

import aws
from kit.orders import Queue

orders = Queue(os.environ["QUEUE_URL"])
parcels = Queue(orders.url.replace("orders", "parcels.fifo"))
for receipt, order in orders.receive():
    # The run must end with the refusal although the job ignores it.
    with contextlib.suppress(Exception):
        aws.call()
    parcels.call("SendMessage", MessageBody=order["id"], MessageGroupId="all", MessageDeduplicationId=order["id"])
    orders.delete(receipt)
