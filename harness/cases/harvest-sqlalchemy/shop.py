import os

import dramatiq, flask, redis, rq
from dramatiq.brokers.redis import RedisBroker
from sqlalchemy import create_engine, orm

engine = create_engine(os.environ.get("DATABASE", "sqlite://"))
queue = rq.Queue(connection=redis.Redis())
dramatiq.set_broker(RedisBroker())
app = flask.Flask(__name__)


class Base(orm.DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "accounts"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]


def credit(account):
    with orm.Session(engine) as session, session.begin():
        session.get(Account, account).balance += 10


actor = dramatiq.actor(credit)


@app.post("/credits")
def request_credit():
    if os.environ["LIBRARY"] == "rq":
        queue.enqueue(credit, flask.request.json["account"], job_timeout=60)
    else:
        actor.send(flask.request.json["account"])
    return {}


if __name__ == "__main__":
    Base.metadata.create_all(engine)
