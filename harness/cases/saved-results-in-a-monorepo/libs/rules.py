FIELD = "order"


def ships_once():
    return True
