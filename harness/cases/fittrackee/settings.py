"""FitTrackee's production settings, with fast password hashing and a short recovery time."""
import functools, os

from dramatiq.brokers.redis import RedisBroker
from fittrackee.config import ProductionConfig


class Config(ProductionConfig):
    SQLALCHEMY_DATABASE_URI = os.getenv("DATABASE_URL", "postgresql://fittrackee@localhost/fittrackee")
    EMAIL_URL = os.getenv("EMAIL_URL", "smtp://localhost:25")
    SECRET_KEY = "this key is only used in the gallery"
    SENDER_EMAIL = "fittrackee@example.org"
    BCRYPT_LOG_ROUNDS = 4
    DRAMATIQ_BROKER = functools.partial(RedisBroker, heartbeat_timeout=3000, maintenance_chance=1_000_000)
