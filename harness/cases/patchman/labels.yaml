# These defects and their `worth` are model-labelled.

# No setting changes what Celery does if one of its own calls to Redis fails.
celery-window:
  worth: harmless
  damage: [{ test: ['after "BRPOP"', 'before "HSET"', 'before "HDEL"'] }]
# `process_reports` takes up every unprocessed report each five minutes, and a lock expires after two hours.
# The removal of reports without a host runs each week.
next-run-repairs:
  worth: harmless
  damage: [{ kind: [process_report, remove_reports], fault: [kill, lost-reply, rejected, outage] }]
