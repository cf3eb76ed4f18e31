"""Submits one slow job, with no fault, and counts its requests to the payment service."""
import testbed

testbed.postgres()
testbed.Process("python3 app.py migrate").finish()
shop = testbed.Shop()
testbed.Process("python3 app.py qcluster")
shop.complete("slow")
print("charged more than once" if testbed.happens(lambda: len(shop.charges) > 1, within=15) else "charged once")
