"""The cached public data of an event."""

import logging

from django.core.cache import cache
from django.shortcuts import get_object_or_404
from redis import RedisError

from .models import Event

logger = logging.getLogger(__name__)


def get(event_id):
    return cache.get_or_set(f"event:{event_id}", lambda: build(event_id), timeout=60)


def build(event_id):
    event = get_object_or_404(Event.objects.select_related("availability"), pk=event_id)
    thumbnail = event.thumbnail.url if event.thumbnail else None
    return {"title": event.title, "seats_left": event.availability.seats_left, "thumbnail": thumbnail}


def refresh(event_id):
    try:
        cache.set(f"event:{event_id}", build(event_id), timeout=60)
    except RedisError as error:
        logger.warning("the page of event %s stays stale for a minute: %s", event_id, error)
