from .models import AuditEntry


def record(action, subject, **details):
    AuditEntry.objects.create(action=action, subject=f"{subject._meta.model_name}:{subject.pk}", details=details)
