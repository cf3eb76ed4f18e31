"""Worker that prices each order, requests a parcel and writes an invoice.

Every delivery is recorded as a try before it is processed. If a try started but has no outcome,
and the order is not locked, then its packer crashed and the try counts as a failure. When the
failures reach the limit, the next delivery sets the order aside.
"""

import json
import os
import signal
import sys

from . import database, pricing, queue, services

LIMIT = int(os.environ.get("DESK_MAX_TRIES", "3"))


class Packer:
    def __init__(self):
        self.database = database.connect()
        self.queue = queue.connect()

    def run(self):
        while True:
            received = self.queue.receive_message(
                QueueUrl=queue.address(), MaxNumberOfMessages=1, WaitTimeSeconds=queue.MAX_WAIT_SECONDS
            )
            for message in received.get("Messages", ()):
                # Defer SIGTERM until the current order is finished.
                signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
                self.handle(message)
                signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})

    def execute(self, statement, *values):
        return self.database.execute(statement, values)

    def handle(self, message):
        inserted = self.execute("INSERT INTO tries (message_id) VALUES (%s) RETURNING id", message["MessageId"])
        try_id = inserted.fetchone()[0]
        order = json.loads(message["Body"])
        number = order["number"]
        # The lock belongs to the connection, so a crash releases it.
        if not self.execute("SELECT pg_try_advisory_lock(%s)", number).fetchone()[0]:
            self.execute("UPDATE tries SET outcome = 'locked by another packer' WHERE id = %s", try_id)
            return
        try:
            article = services.fetch_article(order["article"])
            if self.try_begin(try_id, number, article, message["Body"]):
                self.pack(try_id, number, article, message["MessageId"])
            self.queue.delete_message(QueueUrl=queue.address(), ReceiptHandle=message["ReceiptHandle"])
        except (ValueError, OSError) as error:
            print(f"order {number}: {error}", file=sys.stderr)
            self.execute(
                "UPDATE tries SET outcome = 'failed', counted = true WHERE id = %s", try_id
            )
            self.queue.change_message_visibility(
                QueueUrl=queue.address(), ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0
            )
        finally:
            self.execute("SELECT pg_advisory_unlock(%s)", number)

    def try_begin(self, try_id, number, article, body):
        """Starts a try and returns True, unless the order is finished or must be set aside."""
        with self.database.transaction():
            state = self.execute("SELECT state FROM orders WHERE number = %s FOR UPDATE", number)
            if state.fetchone()[0] != "open":
                self.execute("UPDATE tries SET outcome = 'already finished' WHERE id = %s", try_id)
                return False
            self.execute(
                "UPDATE tries SET outcome = 'crashed', counted = true"
                " WHERE order_number = %s AND began AND outcome IS NULL",
                number,
            )
            failed, reached = self.execute(
                "SELECT count(*), (array_agg(reached ORDER BY id DESC))[1] FROM tries"
                " WHERE order_number = %s AND counted",
                number,
            ).fetchone()
            reason = "too many tries" if failed >= LIMIT else None
            unanswered = "SELECT 1 FROM parcels WHERE order_number = %s AND answered_at IS NULL"
            if self.execute(unanswered, number).fetchone():
                reason = "carrier did not answer"
            if reason is None:
                self.begin(try_id, number)
                return True
            self.execute(
                "INSERT INTO set_aside (order_number, reason, tries, reached, article, body)"
                " VALUES (%s, %s, %s, %s, %s, %s)",
                number, reason, failed, reached, article, body.encode(),
            )
            self.execute("UPDATE orders SET state = 'set aside' WHERE number = %s", number)
            self.execute("UPDATE tries SET outcome = 'set aside' WHERE id = %s", try_id)
            return False

    def begin(self, try_id, number):
        self.execute("UPDATE tries SET began = true, order_number = %s WHERE id = %s", number, try_id)

    def pack(self, try_id, number, article, message_id):
        self.execute("UPDATE tries SET reached = 'pricing' WHERE id = %s", try_id)
        services.announce("pricing", message_id)
        amount = pricing.price(article)
        insert_parcel = "INSERT INTO parcels (order_number) VALUES (%s) ON CONFLICT DO NOTHING"
        if self.execute(insert_parcel, number).rowcount:
            services.request_parcel(number)
            self.execute("UPDATE parcels SET answered_at = now() WHERE order_number = %s", number)
        with self.database.transaction():
            self.execute("INSERT INTO invoices (order_number, amount) VALUES (%s, %s)", number, amount)
            self.execute("UPDATE orders SET state = 'invoiced' WHERE number = %s", number)
            self.execute("UPDATE tries SET outcome = 'invoiced' WHERE id = %s", try_id)


def run():
    Packer().run()
