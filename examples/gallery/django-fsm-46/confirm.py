"""Cancels the order after the job that ships it has read its state."""
import testbed

database = testbed.postgres()
testbed.Process("python3 app.py prepare").finish()
relay = testbed.Relay(database)
relay.before_reply(b"paid", lambda: testbed.Process("python3 app.py job action=cancel").finish())
testbed.Process("python3 app.py job action=ship").finish()
[shipments] = testbed.query("select count(*) from shop_shipment")
[refunds] = testbed.query("select count(*) from shop_refund")
print(f"{shipments} shipped, {refunds} refunded")
