"""Submits an order that has the URL of the partner."""
import sys

from kit.orders import Queue

Queue(sys.argv[1]).send({"id": sys.argv[2], "url": sys.argv[3]})
