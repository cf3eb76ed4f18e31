def encode(order):
    return {"id": order, "order": order}


def decode(body):
    return body.get("order") or body["id"]
