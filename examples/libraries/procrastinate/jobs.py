import procrastinate
from procrastinate.jobs import Status

import shop

app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=shop.DATABASE))


@app.task(retry=procrastinate.RetryStrategy(max_attempts=3, wait=120))
def ship(reference):
    shop.ship(reference)


# The library does not do this by itself.
@app.periodic(cron="*/10 * * * *")
@app.task
async def retry_stalled(timestamp):
    for job in await app.job_manager.get_stalled_jobs():
        # `retry_job` ignores the task's limit, so a job that kills its worker would run forever.
        if job.attempts < shop.MAX_CRASHES:
            await app.job_manager.retry_job(job)
        else:
            await app.job_manager.finish_job(job, status=Status.FAILED, delete_job=False)


def serve():
    with app.open():
        shop.serve(lambda reference: ship.defer(reference=reference))
