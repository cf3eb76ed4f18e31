"""An at-least-once queue on the Redis lists `jobs` and `busy`."""


def jobs(redis):
    """Yields each job, starting with one that a crash has left. A job is acknowledged when the loop asks for the next."""
    while True:
        if job := redis.lindex("busy", 0) or redis.brpoplpush("jobs", "busy", 1):
            yield job
            redis.lrem("busy", 1, job)
