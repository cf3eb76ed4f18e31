"""Kills the worker during a job."""
import testbed

testbed.redis()
testbed.kill_during_job("python3 -m saq app.settings")
