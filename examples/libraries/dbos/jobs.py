"""Serves the API, and runs its workflows in the same process."""
import shop
from dbos import DBOS

DBOS(config={"name": "shop", "system_database_url": shop.DATABASE.replace("postgres:", "postgresql:")})


@DBOS.step(retries_allowed=True, max_attempts=10)
def ship_step(reference: str) -> None:
    shop.ship(reference)


@DBOS.workflow(max_recovery_attempts=3)
def ship(reference: str) -> None:
    ship_step(reference)


DBOS.launch()
# With one workflow in flight, a crash counts only against that workflow. The broken shop runs many.
DBOS.register_queue("shipping", worker_concurrency=None if shop.IS_BROKEN else 1)
shop.serve(lambda reference: DBOS.enqueue_workflow("shipping", ship, reference))
