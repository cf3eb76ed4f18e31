"""FitTrackee's production settings, with fast password hashing and a short recovery time."""
import functools

from dramatiq.brokers.redis import RedisBroker
from fittrackee.config import ProductionConfig


class Config(ProductionConfig):
    SECRET_KEY = "this key is only used in the gallery"
    SENDER_EMAIL = "fittrackee@example.org"
    BCRYPT_LOG_ROUNDS = 4
    DRAMATIQ_BROKER = functools.partial(RedisBroker, heartbeat_timeout=3000, maintenance_chance=1_000_000)
