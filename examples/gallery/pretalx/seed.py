"""Creates a team, and an API token that can invite members to it."""
import django

django.setup()

from pretalx.event.models import Organiser
from pretalx.person.models import User

user = User.objects.create_user(email="ada@conference.test", name="Ada")
organiser = Organiser.objects.create(name="Org", slug="org")
organiser.teams.create(name="Committee", all_events=True, can_change_teams=True).members.add(user)
user.api_tokens.create(name="Gallery", token="gallery-only", endpoints={"teams": ["actions"]})
