from kit.workers import *
from release import MIGRATION, OPEN, SHIPPABLE

SCHEMA = f"create table if not exists orders (reference text primary key, status text not null); {MIGRATION}"


def api():
    def order(request):
        database().execute("insert into orders values (%s, %s)", [request["order"], OPEN])
        Sqs("url").call("SendMessage", MessageBody=request["order"])

    serve(order)


def worker():
    queue = Sqs("url")
    db = database()
    while True:
        for message in queue.call("ReceiveMessage", WaitTimeSeconds=1).get("Messages", []):
            db.execute("update orders set status = 'shipped' where reference = %s and status = any(%s)", [message["Body"], SHIPPABLE])
            queue.call("DeleteMessage", ReceiptHandle=message["ReceiptHandle"])


main(globals())
