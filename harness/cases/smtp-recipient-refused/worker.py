"""Mails a receipt for each order, and sends the order to `bounces` if the mail is refused."""

import smtplib

from kit import BROKEN
from kit.workers import Sqs

for job in Sqs():
    try:
        with smtplib.SMTP("mail.example.com", timeout=10) as server:
            server.sendmail("shop@example.com", ["customer@example.com"], f"Subject: Receipt {job.id}\r\n\r\nThank you.")
    except smtplib.SMTPRecipientsRefused:
        # Bug: this bounce is recorded nowhere.
        if not BROKEN:
            Sqs("bounces").send(job.id)
    except smtplib.SMTPResponseException as error:
        if error.smtp_code < 500:
            raise
        Sqs("bounces").send(job.id)
    job.ack()
