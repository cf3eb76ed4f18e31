import sys
TESTING = "test" in sys.argv
SECRET_KEY = "only for this run"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "host.urls"
SITE_ID = 1
STATIC_URL = "/static/"
TIME_ZONE = "UTC"
AUTH_USER_MODEL = "openwisp_users.User"
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
INSTALLED_APPS = """django.contrib.auth django.contrib.contenttypes django.contrib.sessions django.contrib.messages
django.contrib.staticfiles django.contrib.sites allauth allauth.account allauth.socialaccount openwisp_users
openwisp_notifications openwisp_utils.admin_theme admin_auto_filters django.contrib.admin rest_framework
rest_framework.authtoken django_filters drf_yasg channels""".split()
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware", "allauth.account.middleware.AccountMiddleware"]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "OPTIONS": {
    "loaders": ["django.template.loaders.app_directories.Loader", "openwisp_utils.loaders.DependencyLoader"],
    "context_processors": ["django.template.context_processors.request", "django.contrib.auth.context_processors.auth",
        "django.contrib.messages.context_processors.messages"]}}]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "localhost", "NAME": "openwisp", "USER": "openwisp"}}
CACHES = {"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": "redis://localhost/2"}}
CHANNEL_LAYERS = {"default": {"BACKEND": "channels.layers.InMemoryChannelLayer"}}
CELERY_BROKER_URL = "redis://localhost/1"
CELERY_BEAT_SCHEDULE = {"old": {"task": "openwisp_notifications.tasks.delete_old_notifications", "schedule": 86400, "args": (90,)}}
if TESTING:
    DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
    CACHES = {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}
    CELERY_BROKER_URL = "memory://"
    CELERY_TASK_ALWAYS_EAGER = CELERY_TASK_EAGER_PROPAGATES = True
    PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
LANGUAGE_CODE = "en-gb"
