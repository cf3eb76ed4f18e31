# These defects and their `worth` are model-labelled.

# Celery pops a message before it records it as unacknowledged. No setting closes that window.
celery-window:
  worth: harmless
  damage: [{ test: ['after "BRPOP"', 'before "HSET"'] }]

charge-without-key:
  worth: fix
  causes: [not-idempotent]
  damage: [{ kind: [charge_order], state: [payments/] }]
refund-without-timeout:
  worth: fix
  causes: [no-timeout]
  damage: [{ kind: [refund_order], fault: [hang] }]
enqueue-before-commit:
  worth: fix
  causes: [enqueue-before-commit]
  damage: [{ kind: [make_thumbnail], fault: [race] }]
points-lost-update:
  worth: fix
  causes: [lost-update]
  damage: [{ kind: [award_points], fault: [race] }]
overbooking:
  worth: fix
  causes: [check-then-act, write-skew]
  damage: [{ kind: [book_seat], fault: [race] }]
reminder-marked-first:
  worth: fix
  causes: [marked-too-early]
  damage: [{ kind: [send_reminders], test: ['after "update events_ticket"', 'before "MAIL"'] }]
announcement-resent:
  worth: fix
  causes: [not-idempotent]
  damage: [{ kind: [send_announcement], damage: [duplicated] }]
export-stuck:
  worth: fix
  causes: [claim-not-released]
  damage: [{ kind: [build_export] }]

# The job cannot know whether the mail has arrived.
receipt-repeated:
  worth: harmless
  damage: [{ kind: [charge_order, send_receipt], state: [mail/sent], damage: [duplicated] }]
# `beat_schedule` runs each of these again.
next-run-repairs:
  worth: harmless
  damage: [{ kind: [expire_orders, purge_tokens, purge_exports, send_reminders] }]
# A request that arrives before the customer is erased is rightly accepted. No control run has that order.
request-before-erasure:
  worth: false-alarm
  damage: [{ kind: [erase_customer], state: [(replies)] }]
