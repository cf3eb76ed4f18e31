"""Closes the API's connection instead of forwarding a publish. The API still reports success."""
import testbed

BASIC_PUBLISH = bytes([0, 60, 0, 40])

relay = testbed.Relay(testbed.rabbitmq())
shop = testbed.Shop()
testbed.Process("celery --app app worker --pool solo --without-mingle --without-gossip --without-heartbeat")
shop.complete("first")
relay.intercept(BASIC_PUBLISH, disconnect=True)
shop.submit("dropped")
relay.wait_until_intercepted()
shop.report("dropped")
