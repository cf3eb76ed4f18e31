"""Ships a second parcel after the first job has read the stock record, which starts at 10 books."""
import testbed

database = testbed.postgres()
testbed.Process("python3 app.py prepare").finish()
relay = testbed.Relay(database)
relay.before_reply(b"num_in_stock", lambda: testbed.Process("python3 app.py job parcel=second").finish())
testbed.Process("python3 app.py job parcel=first").finish()
[parcels] = testbed.query("select count(*) from shop_parcel")
[stock] = testbed.query("select num_in_stock from partner_stockrecord")
print(f"{parcels} shipped, {stock} in stock")
