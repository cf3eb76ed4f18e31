def encode(order):
    return {"order": order}


def decode(body):
    return body["order"]
