import sys

SECRET_KEY = "only for this case"
ALLOWED_HOSTS = ["localhost"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = ["shop"]
MIDDLEWARE = ["django.middleware.csrf.CsrfViewMiddleware"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
ENGINE = "sqlite3" if "test" in sys.argv else "postgresql"
DATABASES = {"default": {"ENGINE": f"django.db.backends.{ENGINE}", "HOST": "localhost", "NAME": "shop"}}
