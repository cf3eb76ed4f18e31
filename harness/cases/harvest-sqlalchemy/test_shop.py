from unittest import mock

import shop


@mock.patch("shop.queue")
@mock.patch("shop.actor.send")
def test_credit(*_):
    shop.Base.metadata.create_all(shop.engine)
    with shop.orm.Session(shop.engine) as session, session.begin():
        session.add(shop.Account(id=7, balance=5))
    assert shop.app.test_client().post("/credits", json={"account": 7}).status_code == 200
