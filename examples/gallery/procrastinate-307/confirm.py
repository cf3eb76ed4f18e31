"""Kills the worker during a job."""
import testbed

testbed.postgres()
testbed.Process("python3 app.py prepare").finish()
testbed.kill_during_job("python3 app.py worker")
