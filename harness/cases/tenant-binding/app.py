from kit.workers import *

SCHEMA = "create table tenants (id text primary key);"


def work():
    db, queue = database(), Rabbit()
    queue.channel.queue_declare("webhooks", durable=True)
    for job in queue:
        if db.execute("insert into tenants values (%s) on conflict do nothing", [job.id]).rowcount:
            queue.channel.queue_bind("webhooks", "amq.topic", job.id + ".#")
        job.ack()


main(globals())
