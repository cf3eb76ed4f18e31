"""Creates five users, and makes an archive of two files a background job."""
from fittrackee import create_app, db
from fittrackee.application.models import AppConfig
from fittrackee.users.models import User

with create_app().app_context():
    for n in range(1, 6):
        user = User(username=f"user{n}", email=f"m{n}@example.org", password="gallery-only")
        user.is_active = True
        db.session.add(user)
    AppConfig.query.one().file_sync_limit_import = 1
    db.session.commit()
