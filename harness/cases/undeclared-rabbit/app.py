from kit.workers import *


def work():
    queue = Rabbit()
    queue.channel.queue_declare("payouts", durable=True)
    queue.channel.confirm_delivery()
    for job in queue:
        queue.channel.basic_publish("", "payouts", job.id, queue.persistent)
        job.ack()


main(globals())
