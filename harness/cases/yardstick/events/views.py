import hashlib
from pathlib import PurePath

from django.db import transaction
from django.shortcuts import get_object_or_404
from rest_framework import serializers
from rest_framework.decorators import api_view, permission_classes
from rest_framework.response import Response

from accounts import audit

from . import pages, tasks
from .models import Event


class PosterSerializer(serializers.Serializer):
    image = serializers.ImageField()


@api_view(["GET"])
@permission_classes([])
def detail(request, event_id):
    return Response(pages.get(event_id))


@api_view(["PUT"])
def poster(request, event_id):
    upload = PosterSerializer(data=request.data)
    upload.is_valid(raise_exception=True)
    image = upload.validated_data["image"]
    name = hashlib.sha256(image.read()).hexdigest()[:16] + PurePath(image.name).suffix
    with transaction.atomic():
        event = get_object_or_404(request.user.events.select_for_update(), pk=event_id)
        event.poster.save(name, image, save=False)
        event.save(update_fields=["poster"])
        tasks.make_thumbnail.delay(event.pk)
        audit.record("poster.changed", event, by=request.user.pk)
    return Response({"poster": event.poster.url})


@api_view(["POST"])
def book(request, event_id):
    """Queues a booking, because a popular event gets thousands within seconds."""
    event = get_object_or_404(Event, pk=event_id)
    result = tasks.book_seat.delay(event.pk, request.user.pk)
    return Response({"code": result.id}, status=202)


@api_view(["GET"])
def booking(request, code):
    result = tasks.book_seat.AsyncResult(str(code))
    return Response({"status": result.result if result.successful() else result.state})
