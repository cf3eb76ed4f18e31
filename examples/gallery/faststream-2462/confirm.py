"""Sends SIGTERM to the worker while a popped job is on its way to it, and then starts a new worker."""
import signal, time

import testbed


def terminate():
    worker.signal(signal.SIGTERM)
    time.sleep(1)  # Stands for a slow network.


relay = testbed.Relay(testbed.redis())
shop = testbed.Shop()
worker = testbed.Process("python3 app.py worker")
shop.complete("first")
relay.before_reply(b"interrupted", terminate)
shop.submit("interrupted")
worker.finish()
worker.start()
shop.complete("later")
shop.report("interrupted")
