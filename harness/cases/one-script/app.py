import uuid

from kit.workers import *

SCHEMA = "create table parcels (order_id text primary key);"
DISPATCH = """
if ARGV[1] == 'fetch' then return redis.call('lmove', 'orders', 'orders:doing', 'LEFT', 'RIGHT') end
if ARGV[1] == 'start' then redis.call('sadd', 'started', ARGV[3]) end
if ARGV[1] == 'bill' then redis.call('sadd', 'billed', ARGV[3]) end
if ARGV[1] == 'ack' then redis.call('lrem', 'orders:doing', 1, ARGV[3]) end
"""


def work():
    import redis

    db, me = database(), str(uuid.uuid4())
    dispatch = List().redis.register_script(DISPATCH)
    while True:
        text = dispatch(args=["fetch", me])
        if not text:
            time.sleep(0.1)
            continue
        order = json.loads(text)["id"]
        dispatch(args=["start", me, order])
        db.execute("insert into parcels values (%s) on conflict do nothing", [order])
        try:
            dispatch(args=["bill", me, order])
        except redis.ConnectionError:
            pass
        dispatch(args=["ack", me, text])


main(globals())
