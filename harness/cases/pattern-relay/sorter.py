from kit.patterns import *

ORDERS, PARCELS = os.environ["ORDERS"], os.environ["PARCELS"]
client = queue(ORDERS)
for message in receive(client, ORDERS):
    client.send_message(QueueUrl=PARCELS, MessageBody=message["Body"])
    delete(client, ORDERS, message)
