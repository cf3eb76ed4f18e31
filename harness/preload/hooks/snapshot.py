"""Does the imports that a Django server would repeat at the first request of every copy.

`snapshot.c` runs this file in a scout that is about to import `django.core.wsgi`. If an early import
connects or fails, the scout ends, and an earlier candidate becomes the snapshot.
"""
import importlib
import os
import socket
import sys

# The next import can already leave a candidate, whose copies are not scouts.
scout = os.getpid()
wsgi = importlib.import_module("django.core.wsgi")
get_application = wsgi.get_wsgi_application


def import_for_requests():
    importlib.import_module(sys.modules["django.conf"].settings.ROOT_URLCONF)
    if "celery.app" in sys.modules:
        # This loads the broker's client, but does not connect yet.
        sys.modules["celery"].current_app.connection_for_write().get_transport_cls()


def get_application_and_import():
    application = get_application()
    if os.getpid() == scout:
        sys.audit("rehearse.importing")
        try:
            import_for_requests()
        except BaseException:
            # The library ends a scout that listens.
            socket.socket().listen()
        sys.audit("rehearse.imported")
    return application


wsgi.get_wsgi_application = get_application_and_import
