import uuid

from kit.workers import *


def api():
    queue = cache()

    def accept(_):
        job = uuid.uuid4().hex
        queue.rpush("orders", json.dumps({"id": job}))
        return job

    serve(accept)


def work():
    orders = List()
    for job in orders:
        orders.redis.set(f"result:{job.id}", "done")
        job.ack()


main(globals())
