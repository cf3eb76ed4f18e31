from kit.patterns import *

ORDERS, SHELF = os.environ["ORDERS"], os.environ["SHELF"]
client = queue(ORDERS)


def exists(url):
    try:
        http("GET", url)
        return True
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise
        return False


for message in receive(client, ORDERS):
    order = json.loads(message["Body"])["id"]
    marker_url = f"{SHELF}/shelf/{order}"
    if not exists(marker_url):
        while True:
            try:
                http("POST", f"{SHELF}/mails", {"order": order})
                break
            except urllib.error.HTTPError:
                time.sleep(0.05)
        http("PUT", marker_url, {"mailed": True})
    delete(client, ORDERS, message)
