"""Does the work that a Django server would repeat at the first request of every copy.

`snapshot.c` runs this file in a scout that is about to import `django.core.wsgi`. Each step leaves a
candidate. If a step connects or fails, the scout ends, and the candidate before it becomes the snapshot.
"""
import importlib
import os
import socket
import sys

# The next import can already leave a candidate, whose copies are not scouts.
scout = os.getpid()
wsgi = importlib.import_module("django.core.wsgi")
get_application = wsgi.get_wsgi_application


def import_views():
    importlib.import_module(sys.modules["django.conf"].settings.ROOT_URLCONF)
    if "celery.app" in sys.modules:
        # This loads the broker's client, but does not connect yet.
        sys.modules["celery"].current_app.connection_for_write().get_transport_cls()


def compile_routes():
    return importlib.import_module("django.urls").get_resolver().reverse_dict


def import_template_tags():
    importlib.import_module("django.template").engines.all()


def get_prepared_application():
    application = get_application()
    for step in [import_views, compile_routes, import_template_tags]:
        # A copy resumes in this loop, and must not repeat the step that has ended its scout.
        if os.getpid() != scout:
            break
        sys.audit("rehearse.importing")
        try:
            step()
        except BaseException:
            # The library ends a scout that listens.
            socket.socket().listen()
        sys.audit("rehearse.imported")
    return application


wsgi.get_wsgi_application = get_prepared_application
