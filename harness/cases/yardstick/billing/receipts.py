import io

from babel.numbers import format_currency
from reportlab.lib.styles import getSampleStyleSheet
from reportlab.platypus import Paragraph, SimpleDocTemplate, Table

STYLES = getSampleStyleSheet()


def total(order):
    return format_currency(order.cents / 100, order.currency, locale="en_IE")


def render(order):
    """Returns the receipt as a PDF. Each copy of a receipt has the same bytes."""
    output = io.BytesIO()
    rows = [["Customer", order.customer.get_full_name()], ["Event", order.event.title], ["Total", total(order)]]
    SimpleDocTemplate(output, invariant=True).build([Paragraph(f"Receipt {order.pk}", STYLES["Title"]), Table(rows)])
    return output.getvalue()
