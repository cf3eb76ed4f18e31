"""Closes the worker's connection when it acknowledges a job, and then submits another job."""
import testbed

relay = testbed.Relay(testbed.redis())
shop = testbed.Shop()
testbed.Process("dramatiq app --processes 1 --threads 1")
relay.intercept(b"\r\nack\r\n", disconnect=True)
shop.complete("first")
relay.wait_until_intercepted()
shop.submit("later")
shop.report("later")
