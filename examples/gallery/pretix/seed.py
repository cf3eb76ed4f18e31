"""Creates an event with one product, an API token, and a webhook for new orders."""
import os
from datetime import timedelta

from django.utils.timezone import now
from django_scopes import scopes_disabled
from pretix.base.models import Organizer

with scopes_disabled():
    organizer = Organizer.objects.create(name="Org", slug="org")
    event = organizer.events.create(name="Show", slug="show", live=True, date_from=now() + timedelta(days=300))
    event.quotas.create(name="All", size=None).items.add(event.items.create(name="Ticket", default_price=10))
    team = organizer.teams.create(name="API", all_events=True, all_event_permissions=True)
    team.tokens.create(name="Gallery", token="gallery-only")
    webhook = organizer.webhooks.create(target_url=os.environ.get("WEBHOOK_URL", "https://crm.example.org/orders"), all_events=True)
    webhook.listeners.create(action_type="pretix.event.order.placed")
