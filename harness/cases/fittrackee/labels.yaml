# These defects and their `worth` are model-labelled.

# Dramatiq's counters for Prometheus, in one file for each process.
metrics-files:
  worth: false-alarm
  damage: [{ state: [dramatiq-prometheus] }]

# The request is saved, but no job makes its archive. The user can ask only once a day.
export-never-enqueued:
  worth: fix
  causes: [commit-without-enqueue]
  damage: [{ test: [": web "] }]
# The user must ask again on the next day, because the job is dead-lettered after one error.
export-not-retried:
  worth: fix
  causes: [error-not-retried]
  damage: [{ fault: [rejected], test: ['update user_tasks', 'select count'] }, { fault: [outage], test: ['worker before "begin'] }]
mail-without-timeout:
  worth: fix
  causes: [no-timeout]
  damage: [{ fault: [hang] }]
# The archive is ready, and a second delivery skips the mail that says so.
export-not-mailed:
  worth: fix
  causes: [commit-without-enqueue, marked-too-early]
  damage: [{ state: [mail/sent], damage: [lost] }]

# The job cannot know whether the mail has arrived.
mail-repeated:
  worth: harmless
  damage: [{ state: [mail/sent], damage: [duplicated] }]
extra-archive:
  worth: harmless
  damage: [{ state: [.zip], damage: [duplicated] }]
# The archive is ready. The flag or the dead letter only records an error after that.
error-recorded:
  worth: harmless
  damage: [{ state: [user_tasks.errored, .XQ] }]
# Dramatiq is still retrying a mail that was refused for good.
mail-refused:
  worth: harmless
  damage: [{ fault: [permanent-error] }]
