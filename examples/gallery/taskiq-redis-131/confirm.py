"""Kills the worker during a job, while it holds the lock for XAUTOCLAIM."""
import testbed

relay = testbed.Relay(testbed.redis())
shop = testbed.Shop()
worker = testbed.Process("python3 -m taskiq worker app:broker --workers 1")
shop.submit_and_stall("interrupted")
relay.intercept(b"XAUTOCLAIM", disconnect=False)
relay.wait_until_intercepted()
worker.crash_and_restart()
shop.complete("later")
shop.report("interrupted")
