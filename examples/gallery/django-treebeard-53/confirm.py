"""Drops the connection at the job's `INSERT`, and runs the job again."""
import testbed

database = testbed.postgres()
testbed.Process("python3 app.py prepare").finish()
relay = testbed.Relay(database)
relay.intercept(b"INSERT INTO", disconnect=True)
testbed.Process("python3 app.py job name=poetry").child.wait()
relay.wait_until_intercepted()
testbed.Process("python3 app.py job name=poetry").finish()
[children] = testbed.query("select count(*) from shop_category where depth = 2")
[counted] = testbed.query("select numchild from shop_category where depth = 1")
print(f"{children} children, numchild is {counted}")
