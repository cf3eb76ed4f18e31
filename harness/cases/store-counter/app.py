from kit.workers import *


def work():
    for job in Sqs():
        status, body = request("GET", os.environ["PARTNER"] + "/balances/" + job.id, None)
        partner("/balances/" + job.id, (json.loads(body) if status == 200 else 0) + 10, method="PUT")
        job.ack()


main(globals())
