"""Reports each job that a test enqueues, calls or mocks, with the message that a real broker would get.

A message has no delay, and goes to the manifest's first queue if the manifest lacks its own.
"""
import base64
import functools
import json
import types
from unittest import mock

from .hooks import SETTINGS, observe, observe_mocks

# The harness puts another ID here for each message.
ID = "${message.uuid}"


def declared(queue):
    return queue if queue in SETTINGS["queues"] else SETTINGS["queues"][0]


def message(queue, body, hashes=None):
    if SETTINGS["protocol"] == "sqs":
        body = base64.b64encode(body.encode()).decode()
    return {"queue": f"{SETTINGS['broker']}/{SETTINGS['aliases'][queue]}", "body": body, "hashes": hashes or {}}


def observe_celery(on_job):
    from celery import Celery, Task
    from kombu import serialization

    def encode(name, args, kwargs, queue, serializer):
        if SETTINGS["protocol"] == "amqp":
            # Version 1 of Celery's protocol needs no headers.
            return message(queue, serialization.dumps({"task": name, "id": ID, "args": args, "kwargs": kwargs}, "json")[2])
        media_type, encoding, body = serialization.dumps((args, kwargs, {}), serializer)
        route = {"exchange": "", "routing_key": queue}
        return message(queue, json.dumps({
            "body": base64.b64encode(body if isinstance(body, bytes) else body.encode()).decode(),
            "content-type": media_type,
            "content-encoding": encoding,
            "headers": {"lang": "py", "task": name, "id": ID, "root_id": ID, "retries": 0},
            "properties": {"correlation_id": ID, "delivery_tag": ID, "body_encoding": "base64", "delivery_info": route},
        }))

    def report(is_enqueued, task, args=None, kwargs=None, *_, **options):
        queue = declared(options.get("queue") or getattr(task, "queue", None))
        if not task.name.startswith("celery."):
            on_job(task.name, lambda: encode(task.name, args or [], kwargs or {}, queue, task.serializer), is_enqueued)

    def on_call(is_enqueued, task, /, *args, **kwargs):
        report(is_enqueued, task, args, kwargs)

    def on_send(app, name, args=None, kwargs=None, *_, **options):
        queue = declared(options.get("queue"))
        on_job(name, lambda: encode(name, args or [], kwargs or {}, queue, app.conf.task_serializer), True)

    def observers_of(task):
        # `isinstance` would make any lazy object load itself.
        if not (issubclass(type(task), Task) or type(task).__name__.endswith("Proxy") and isinstance(task, Task)):
            return {}
        with_arguments = {name: functools.partial(on_call, True, task) for name in ("__call__", "delay", "delay_on_commit")}
        return {**with_arguments, "apply_async": functools.partial(report, True, task)}

    observe(Task, "apply_async", functools.partial(report, True))
    observe(Task, "apply", functools.partial(report, False))
    observe(Task, "__call__", functools.partial(on_call, False))
    observe(Celery, "send_task", on_send)
    observe_mocks(observers_of)


def observe_dramatiq(on_job):
    from dramatiq import Actor, Message

    def encode(actor, args, kwargs):
        queue = declared(actor.queue_name)
        is_redis = SETTINGS["protocol"] == "redis"
        options = {"redis_message_id": ID} if is_redis else {}
        body = Message(queue_name=queue, actor_name=actor.actor_name, args=args, kwargs=kwargs, options=options, message_id=ID).encode()
        return message(queue, ID, {f"dramatiq:{queue}.msgs": {ID: body}}) if is_redis else message(queue, body.decode())

    def on_send(actor, *, args=(), kwargs=None, **_):
        on_job(actor.actor_name, lambda: encode(actor, args or (), kwargs or {}), True)

    def on_call(is_enqueued, actor, /, *args, **kwargs):
        on_job(actor.actor_name, lambda: encode(actor, args, kwargs), is_enqueued)

    def observers_of(actor):
        if not issubclass(type(actor), Actor):
            return {}
        return {"send": functools.partial(on_call, True, actor), "send_with_options": functools.partial(on_send, actor)}

    observe(Actor, "send_with_options", on_send)
    observe(Actor, "__call__", functools.partial(on_call, False))
    observe_mocks(observers_of)


def observe_rq(on_job):
    from redis import Redis
    from rq import Queue

    def encode(job):
        queue = declared(job.origin)
        fields = {**job.to_dict(), "origin": queue, "status": "queued"}
        fields = {name: value if isinstance(value, bytes) else str(value) for name, value in fields.items() if value is not None}
        return message(queue, ID, {f"rq:job:{ID}": fields})

    def on_create(_, job):
        on_job(job.func_name, lambda: encode(job), True)

    class Unconnected(Queue):
        """Lets RQ tell a job's options from its arguments, and stores nothing."""

        def enqueue_job(self, job, *_, **__):
            return job

    def observers_of(target):
        if target is Queue or issubclass(type(target), Queue) or type(target) is types.ModuleType and target.__name__ == "django_rq":
            return {"enqueue": enqueue}
        is_decorated = type(target) is types.FunctionType and hasattr(target, "delay")
        return {"delay": functools.partial(enqueue, target)} if is_decorated else {}

    # With this pool, no version of RQ can reach a server.
    client = Redis()
    client.connection_pool = mock.NonCallableMock(["connection_kwargs", "disconnect"], connection_kwargs={})
    enqueue = Unconnected(connection=client).enqueue
    observe(Queue, "create_job", after=on_create)
    observe_mocks(observers_of)


ADAPTERS = {"celery": observe_celery, "dramatiq": observe_dramatiq, "rq": observe_rq}
