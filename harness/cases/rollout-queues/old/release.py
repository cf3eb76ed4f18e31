def encode(order):
    return {"id": order}


def decode(body):
    return body["id"]
