from django.db import migrations

VIEW = """
create view events_availability as
select event.id as event_id, event.capacity - count(ticket.id) as seats_left
from events_event event
left join events_ticket ticket on ticket.event_id = event.id and ticket.status = 'SEATED'
group by event.id
"""


class Migration(migrations.Migration):
    dependencies = [("events", "0001_initial")]
    operations = [migrations.RunSQL(VIEW, "drop view events_availability")]
