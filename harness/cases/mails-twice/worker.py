"""Sends two mails for each order. The broken variant does not record which mails it has started."""
import os
import smtplib
import ssl
import sys
from email.message import EmailMessage
from email.utils import formatdate, make_msgid

from kit.orders import Queue, database

BROKEN = os.environ.get("VARIANT") == "broken"


def send(order, kind):
    mail = EmailMessage()
    mail["From"], mail["To"], mail["Subject"] = "shop@example.com", "ada@example.com", order
    mail["Date"], mail["Message-ID"] = formatdate(), make_msgid(domain="example.com")
    mail.set_content(f"Your {kind}\n.\nViele Grüße")
    mail.add_attachment(b"%PDF", maintype="application", subtype="pdf", filename="order.pdf")
    with smtplib.SMTP(*os.environ["SMTP"].split(":"), local_hostname="shop") as server:
        server.starttls(context=ssl.create_default_context())
        server.login("shop", "secret")
        try:
            server.send_message(mail)
        except smtplib.SMTPDataError:
            server.send_message(mail)


db = database()
if sys.argv[1:] == ["migrate"]:
    db.execute("create table mails (id text, kind text, primary key (id, kind))")
    db.execute("create table done (id text primary key)")
else:
    orders = Queue(os.environ["ORDERS"])
    for receipt, order in orders.receive():
        for kind in ["receipt", "ticket"]:
            start = "insert into mails values (%s, %s) on conflict do nothing"
            if BROKEN or db.execute(start, (order["id"], kind)).rowcount:
                send(order["id"], kind)
        db.execute("insert into done values (%s) on conflict do nothing", (order["id"],))
        orders.delete(receipt)
