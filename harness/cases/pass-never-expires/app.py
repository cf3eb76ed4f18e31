from kit.workers import *


def work():
    redis = cache()
    for job in Sqs():
        if redis.setnx(f"pass:{job.id}", "premium"):
            redis.expire(f"pass:{job.id}", 90 * 86400)
        job.ack()


main(globals())
