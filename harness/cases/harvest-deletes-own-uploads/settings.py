import sys
from pathlib import Path

SECRET_KEY = "only for this case"
INSTALLED_APPS = ["shop"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
MEDIA_ROOT = Path(__file__).resolve().parent / "media"
ENGINE = "sqlite3" if "test" in sys.argv else "postgresql"
DATABASES = {"default": {"ENGINE": f"django.db.backends.{ENGINE}", "HOST": "localhost", "NAME": "shop"}}
