import logging
import smtplib

from django.core.mail import EmailMessage
from django.template.loader import render_to_string

from accounts import audit

from .celery import TemporaryError

logger = logging.getLogger(__name__)


def send(customer, subject, template, context, attachments=()):
    """Sends one mail. A mail that the server refuses for good is recorded and dropped."""
    if not customer.email:
        return
    body = render_to_string(f"mail/{template}.txt", {"customer": customer, **context})
    try:
        EmailMessage(subject, body, to=[customer.email], attachments=attachments).send()
    except OSError as error:
        if not is_permanent(error):
            raise TemporaryError(f"cannot send mail: {error}") from error
        logger.warning("mail to customer %s was refused: %s", customer.pk, error)
        audit.record("mail.refused", customer, template=template)


def is_permanent(error):
    if isinstance(error, smtplib.SMTPRecipientsRefused):
        return all(code >= 500 for code, _ in error.recipients.values())
    return isinstance(error, smtplib.SMTPDataError) and error.smtp_code >= 500
