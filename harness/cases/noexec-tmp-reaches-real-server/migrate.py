from tiny import Redis

Redis("localhost", 11091)("FLUSHALL")
