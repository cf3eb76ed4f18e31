import pandas
import phonenumbers
from phonenumbers import carrier, geocoder

from events.models import Ticket

COLUMNS = {"customer__first_name": "name", "customer__email": "email", "customer__phone": "phone", "status": "status"}


def describe(phone):
    """Returns the place of a landline, or the network of a mobile number."""
    try:
        number = phonenumbers.parse(phone)
    except phonenumbers.NumberParseException:
        return ""
    return carrier.name_for_number(number, "en") or geocoder.description_for_number(number, "en")


def as_csv(event_id):
    rows = Ticket.objects.filter(event_id=event_id).values_list(*COLUMNS)
    table = pandas.DataFrame(list(rows), columns=list(COLUMNS.values()))
    table = table.groupby(list(table.columns)).size().reset_index(name="tickets")
    table["origin"] = table["phone"].map(describe)
    return table.to_csv(index=False).encode()
