from sqs_workers import SQSEnv

import shop

queue = SQSEnv().queue("jobs")


@queue.processor("ship")
def ship(reference):
    shop.ship_or_quarantine(reference)


def serve():
    shop.serve(lambda reference: ship.delay(reference=reference))
