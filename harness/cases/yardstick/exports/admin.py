from django.contrib import admin
from django.db import transaction

from . import tasks
from .models import Export


@admin.register(Export)
class ExportAdmin(admin.ModelAdmin):
    list_display = ["event", "status", "file", "created_at"]
    fields = ["event"]

    def save_model(self, request, export, form, change):
        super().save_model(request, export, form, change)
        transaction.on_commit(lambda: tasks.build_export.delay(export.pk))
