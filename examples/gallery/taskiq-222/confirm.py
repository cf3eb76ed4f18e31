"""Kills the worker during a job."""
import testbed

testbed.rabbitmq()
testbed.kill_during_job("python3 -m taskiq worker app:broker --workers 1")
