from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"


def work():
    db, orders = database(), List()
    mark = orders.redis.register_script("redis.call('sadd', 'seen', ARGV[1])")
    for job in orders:
        if not orders.redis.sismember("seen", job.id):
            mark(args=[job.id])
            db.execute("insert into parcels values (%s)", [job.id])
        job.ack()


main(globals())
