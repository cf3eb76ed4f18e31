# The mutants of the document service. Their code is in patches/; see README.md.
#   rules:       the requirements in ../RULES.md that the mutant breaks
#   description: the bug, as shown in reports
#   prepares:    true if the mutant changes the schema, so `prepare` must run with it enabled
#   scenarios:   the scenarios that should catch it, as `FEATURE: PART OF THE SCENARIO NAME`

responds-before-commit:
  rules: [1]
  description: "The API returns the job ID before its transaction commits."
  scenarios:
    - "submission: twenty concurrent requests with one key"
    - "submission: the API is killed after its commit"

outbox-row-committed-separately:
  rules: [1]
  description: "The job and its outbox row are committed in separate transactions."
  scenarios:
    - "submission: the API is killed after its commit"
    - "submission: the API is killed before its commit"

same-key-new-job:
  rules: [2]
  description: "Repeating an idempotency key creates a new job."
  scenarios:
    - "submission: twenty concurrent requests with one key"
    - "submission: a duplicated request creates one job"
    - "submission: the API is killed after its commit"

concurrent-submission-fails:
  rules: [2]
  description: "Concurrent requests with the same key get a server error, except for the first."
  scenarios: ["submission: twenty concurrent requests with one key"]

key-reuse-not-detected:
  rules: [2]
  description: "A known key with different content is treated as the same request."
  scenarios: ["submission: a reused key with different content"]

json-key-order-matters:
  rules: [2]
  description: "The same JSON with reordered keys is treated as different content."
  scenarios: ["submission: reordered JSON fields"]

key-reuse-returns-500:
  rules: [2]
  description: "A known key with different content gets 500 instead of 422."
  scenarios: ["submission: a reused key with different content"]

success-reported-late:
  rules: [3]
  description: "The API reports `pending` for five seconds after the result is committed."
  scenarios:
    - "attempts: the client sees the result before the message is deleted"
    - "client: a completed job reports its full text and the client's metadata"

status-omits-label:
  rules: [3, 26]
  description: "The status of a quarantined job omits its label."
  scenarios: ["client: a quarantined job reports its state and label"]

status-omits-text:
  rules: [3]
  description: "The status of a successful job omits its text."
  scenarios: ["client: a completed job reports its full text and the client's metadata"]

status-truncates-text:
  rules: [3]
  description: "The status of a successful job includes only the start of its text."
  scenarios: ["client: a completed job reports its full text and the client's metadata"]

status-omits-error:
  rules: [3, 32]
  description: "The status of a failed job omits its error."
  scenarios: ["client: a failed job reports its error"]

status-omits-metadata:
  rules: [3]
  description: "The status omits the metadata that the client submitted."
  scenarios: ["client: a completed job reports its full text and the client's metadata"]

failed-reported-as-pending:
  rules: [3, 32]
  description: "A failed job is reported as pending."
  scenarios: ["client: a failed job reports its error"]

quarantined-reported-as-failed:
  rules: [3, 26]
  description: "A quarantined job is reported as failed."
  scenarios: ["client: a quarantined job reports its state and label"]

result-has-wrong-text:
  rules: [15]
  description: "The result contains text that is not in the document."
  scenarios:
    - "client: a completed job reports its full text and the client's metadata"
    - "client: HTML and PDF documents yield only their text"

result-truncated:
  rules: [15]
  description: "The stored result is truncated."
  scenarios: ["client: a completed job reports its full text and the client's metadata"]

marked-before-sent:
  rules: [4]
  description: "An outbox row is marked as delivered before it is sent."
  scenarios:
    - "publishing: each job completes once if the publisher is killed before marking its row"
    - "publishing: a transient send error is retried until it clears"

whole-batch-marked:
  rules: [4]
  description: "If the queue accepts one entry, the whole batch is marked as delivered."
  scenarios: ["publishing: only the rejected entry of a batch is sent again"]

publishers-share-rows:
  rules: [4]
  description: "Two publishers can claim the same rows."
  scenarios: ["publishing: two publishers share the outbox and send each row once"]

out-of-order-rows-skipped:
  rules: [4]
  description: "A row is never sent if it commits after a row with a higher ID was delivered."
  scenarios: ["publishing: a row that is committed out of order is still sent"]

each-row-sent-twice:
  rules: [4]
  description: "Every outbox row is sent twice."
  scenarios:
    - "publishing: two publishers share the outbox and send each row once"
    - "batches: only the bad row is unsendable if the queue rejects its batch"

rejected-row-marked-delivered:
  rules: [4, 5]
  description: "A row that the queue rejects is marked as delivered."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

unsendable-after-one-rejection:
  rules: [5]
  description: "A row becomes unsendable after one rejection."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

rejected-row-retried-forever:
  rules: [5]
  description: "A rejected row is retried forever."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

queue-outage-makes-rows-unsendable:
  rules: [5]
  description: "Transient queue errors are handled as rejections, so rows become unsendable."
  scenarios: ["publishing: a transient send error is retried until it clears"]

no-send-backoff:
  rules: [5]
  description: "A failed send is retried without a delay."
  scenarios: ["publishing: the publisher backs off while the queue returns errors"]

failing-row-blocks-others:
  rules: [5]
  description: "A row that keeps failing blocks the rows after it."
  scenarios: ["publishing: does not block other rows"]

rejected-row-fails-its-batch:
  rules: [5]
  description: "If one row causes a batch to be rejected, every row in the batch counts as rejected."
  scenarios: ["batches: only the bad row is unsendable if the queue rejects its batch"]

age-uses-newest-row:
  rules: [6]
  description: "The backlog age is measured from the newest unsent row instead of the oldest."
  scenarios: ["publishing: the outbox reports lag while its oldest row is overdue"]

age-includes-delivered-rows:
  rules: [6]
  description: "The backlog age includes rows that were already delivered."
  scenarios: ["publishing: the outbox reports lag while its oldest row is overdue"]

unsent-counts-every-row:
  rules: [6]
  description: "Delivered rows are counted as unsent."
  scenarios: ["publishing: the publisher sends the backlog after downtime"]

unsendable-not-counted:
  rules: [6]
  description: "The number of unsendable rows is always reported as zero."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

decoded-before-recorded:
  rules: [7]
  description: "The body is decoded before its attempt is committed."
  scenarios: ["decoder-crashes: an invalid body that crashes the decoder is quarantined"]

poison-body-decoded-again:
  rules: [7, 25]
  description: "A body that crashes the decoder is decoded again after it reaches the attempt limit."
  scenarios: ["decoder-crashes: an invalid body that crashes the decoder is quarantined"]

poison-body-decoded-by-reconciler:
  rules: [7, 32]
  description: "The reconciler decodes a body that has already crashed a worker."
  scenarios: ["decoder-crashes: the reconciler does not decode a body that crashed a worker"]

redelivery-treated-as-duplicate:
  rules: [7]
  description: "Any earlier attempt is taken to mean that the job has finished."
  scenarios: ["attempts: a crash after recording an attempt leads to a second attempt"]

finished-job-started-again:
  rules: [7]
  description: "A duplicate message restarts a finished job."
  scenarios:
    - "attempts: a duplicate of a finished job is deleted without an attempt"
    - "redelivery: a crash between commit and delete does not repeat the job"
    - "publishing: each job completes once if the publisher is killed before marking its row"

duplicate-not-deleted:
  rules: [7, 16]
  description: "A duplicate message for a finished job is never deleted."
  scenarios: ["attempts: a duplicate of a finished job is deleted without an attempt"]

live-owner-ignored:
  rules: [7]
  description: "A job is started while a live worker is already processing it."
  scenarios: ["attempts: a message that is delivered twice is processed once"]

live-owners-message-deleted:
  rules: [7]
  description: "A message is deleted while another worker is still processing its job."
  scenarios: ["attempts: a message that is delivered twice is processed once"]

live-owners-message-released:
  rules: [7]
  description: "A message is released without a delay while another worker is processing its job."
  scenarios: ["attempts: a message that is delivered twice is processed once"]

crash-during-shutdown-counted:
  rules: [8, 33]
  description: "A crash after a stop request counts toward the attempt limit."
  scenarios: ["shutdown: deployments do not count toward the attempt limit"]

stop-recorded-late:
  rules: [8, 33]
  description: "The stop request is recorded only after the work has drained."
  scenarios: ["shutdown: a job in flight at SIGTERM finishes within the grace period"]

crash-counted-for-all-messages:
  rules: [8, 14]
  description: "A crash counts against every message that was in flight."
  scenarios:
    - "concurrent-poison: the first crash does not count, and only the poison message is quarantined"

crash-not-counted:
  rules: [8, 14]
  description: "A crash with one message in flight does not count against that message."
  scenarios:
    - "five-messages: a harmless message is quarantined if its worker is killed on every attempt"
    - "attempt-recorded-first: a crash just after recording an attempt counts as a failure"

failures-counted-per-message:
  rules: [8]
  description: "Failures are counted per queue message instead of per job."
  scenarios: ["content: failures add up across duplicate messages of a job"]

malformed-not-counted:
  rules: [8, 10]
  description: "A malformed document does not count as a failure, so it is retried forever."
  scenarios:
    - "attempts: a temporary read error is retried, and a malformed document is quarantined"

timeouts-not-counted:
  rules: [8, 11]
  description: "An attempt that times out does not count as a failure."
  scenarios: ["attempts: a job that always exceeds its deadline is quarantined as timed out"]

attempt-limit-plus-one:
  rules: [8, 25]
  description: "A job gets one more attempt than the limit allows."
  scenarios:
    - "five-messages: limit: 3"
    - "attempts: a job that always exceeds its deadline is quarantined as timed out"

attempt-limit-minus-one:
  rules: [8, 25]
  description: "A job gets one fewer attempt than the limit allows."
  scenarios: ["five-messages: limit: 3"]

undecodable-dropped:
  rules: [9]
  description: "An undecodable message is deleted without a quarantine record."
  scenarios: ["invalid-messages: undecodable bodies are quarantined byte for byte"]

undecodable-retried:
  rules: [9]
  description: "An undecodable message is retried until it reaches the dead-letter queue."
  scenarios: ["invalid-messages: undecodable bodies are quarantined byte for byte"]

undecodable-crashes-worker:
  rules: [9]
  description: "An undecodable message crashes the worker."
  scenarios: ["invalid-messages: undecodable bodies are quarantined byte for byte"]

unknown-job-labeled-undecodable:
  rules: [9, 26]
  description: "A message for an unknown job is labeled `undecodable`."
  scenarios:
    - "invalid-messages: a message for an unknown job is quarantined, and other jobs complete"

unknown-job-dropped:
  rules: [9]
  description: "A message for an unknown job is deleted without a quarantine record."
  scenarios:
    - "invalid-messages: a message for an unknown job is quarantined, and other jobs complete"

malformed-quarantined-at-once:
  rules: [10]
  description: "A malformed document is quarantined after its first failure."
  scenarios:
    - "attempts: a temporary read error is retried, and a malformed document is quarantined"

malformed-succeeds-with-empty-text:
  rules: [10]
  description: "A malformed document succeeds with empty text."
  scenarios:
    - "attempts: a temporary read error is retried, and a malformed document is quarantined"

store-outage-blamed-on-message:
  rules: [10, 21]
  description: "An outage of the document store counts against the message."
  scenarios: ["outage: several jobs that fail"]

extended-after-release:
  rules: [11]
  description: "Visibility is still extended after the message is deleted or released."
  scenarios:
    - "visibility: a released message waits for the retry backoff and is no longer extended"

never-extended:
  rules: [11]
  description: "The visibility timeout is never extended."
  scenarios: ["visibility: a job that outlasts the visibility timeout is received once"]

hung-extension-blocks-next:
  rules: [11]
  description: "One visibility extension that hangs blocks the following ones."
  scenarios: ["visibility: one lost extension does not cause a redelivery"]

deadline-ignored:
  rules: [11]
  description: "The job deadline is ignored."
  scenarios: ["attempts: a job that always exceeds its deadline is quarantined as timed out"]

no-retry-backoff:
  rules: [11]
  description: "A failed message is released without a delay."
  scenarios:
    - "visibility: a released message waits for the retry backoff and is no longer extended"

retry-backoff-too-long:
  rules: [11]
  description: "A failed message always stays invisible for 15 minutes."
  scenarios:
    - "visibility: a released message waits for the retry backoff and is no longer extended"

shutdown-release-delayed:
  rules: [11, 33]
  description: "A message released during shutdown stays invisible for ten hours."
  scenarios: ["shutdown: a job that outlasts the grace period is released"]

visibility-timeout-too-long:
  rules: [11]
  description: "Messages are received with a visibility timeout of 12 hours."
  scenarios: ["attempts: a job completes once after its worker is killed at"]

crash-detected-by-lease-only:
  rules: [12]
  description: "A crash is detected only when the lease expires."
  prepares: true
  scenarios: ["attempts: a crash after recording an attempt leads to a second attempt"]

lease-never-expires:
  rules: [12]
  description: "A suspended worker counts as alive forever."
  prepares: true
  scenarios:
    - "manual-actions: a permanently suspended worker does not block any job"
    - "presumed-dead: a worker that is superseded during processing sends no write"

all-declared-dead-after-outage:
  rules: [12, 13]
  description: "After a database outage, the first worker to reconnect declares the others dead."
  prepares: true
  scenarios:
    - "presumed-dead: no worker is presumed dead if both lose the database for longer than the lease"

presumed-crash-stays-counted:
  rules: [13]
  description: "A presumed crash still counts after the worker turns out to be alive."
  scenarios:
    - "presumed-dead: a presumed crash does not count if the worker returns while it is being recorded"
    - "presumed-dead: a job is not quarantined if its worker returns just in time"

quarantined-attempt-uncounted:
  rules: [13]
  description: "An attempt stops counting even though a quarantine record depends on it."
  scenarios: ["presumed-dead: a presumed crash still counts once it has led to quarantine"]

no-trial-after-a-crash:
  rules: [14, 30]
  description: "A crash with several messages in flight does not start a trial."
  scenarios:
    - "concurrent-poison: the first crash does not count, and only the poison message is quarantined"
    - "trial: a trial keeps its configured length across an operator's pause"

trial-ignored:
  rules: [14, 30]
  description: "Workers keep their full concurrency during a trial."
  scenarios:
    - "concurrent-poison: the first crash does not count, and only the poison message is quarantined"

crash-does-not-restart-trial:
  rules: [14]
  description: "A crash during a trial does not restart it."
  scenarios: ["trial: a crash restarts the trial"]

trial-one-longer:
  rules: [14]
  description: "The trial lasts one message too long."
  scenarios: ["trial: a trial keeps its configured length across an operator's pause"]

trial-one-shorter:
  rules: [14]
  description: "The trial ends one message too early."
  scenarios: ["trial: a trial keeps its configured length across an operator's pause"]

trial-never-advances:
  rules: [14]
  description: "The trial never ends."
  scenarios: ["trial: a trial keeps its configured length across an operator's pause"]

late-receives-kept:
  rules: [14, 30]
  description: "Messages that arrive after the fleet is paused are processed instead of released."
  scenarios: ["trial: an operator's pause lasts until an operator resumes"]

result-committed-separately:
  rules: [15]
  description: "The job's state and its result are committed in separate transactions."
  scenarios: ["attempts: a job completes once after its worker is killed at committing"]

lost-commit-not-checked:
  rules: [15]
  description: "If the reply to `COMMIT` is lost, the worker retries without checking whether it succeeded."
  scenarios: ["attempts: a lost COMMIT or a lost reply to it"]

finished-job-committed:
  rules: [13, 15, 32]
  description: "A superseded attempt commits a result for a job that has already finished."
  scenarios:
    - "dead-letters: a worker cannot commit while its job is being failed"
    - "dead-letters: a job stays failed if the worker resumes after the reconciler ran"

result-key-dropped:
  rules: [13, 15]
  description: "The commit relies on the unique key of `results` to reject a second result, and that key is missing."
  prepares: true
  scenarios: ["redelivery: two workers that are inside the commit together store one result"]

deleted-before-commit:
  rules: [16]
  description: "The message is deleted before its job reaches a terminal state."
  scenarios:
    - "attempts: a job completes once after its worker is killed at processing"
    - "attempts: a job completes once after its worker is killed at started"

deleted-before-quarantine:
  rules: [16, 25]
  description: "The message is deleted before its quarantine record is committed."
  scenarios:
    - "crash-at-limit: a crash just after quarantine is"
    - "handoff: consumption stops if quarantine rejects writes"

not-deleted-after-quarantine:
  rules: [16, 25]
  description: "The message stays in the queue after its quarantine record is committed."
  scenarios: ["five-messages: limit: 1"]

write-before-intent:
  rules: [17]
  description: "The external write is sent before its intent is committed."
  scenarios:
    - "lost-response: a write is not repeated if the partner applies requests but drops the connection"

superseded-attempt-records-intent:
  rules: [17]
  description: "A superseded attempt can still record the intent to write."
  scenarios: ["presumed-dead: a superseded worker cannot record the intent to write"]

write-repeated-after-crash:
  rules: [17, 18]
  description: "The external write is repeated if the worker crashes after recording its intent."
  scenarios:
    - "outcome-unknown: a crash after the request is sent quarantines the job without a second write"
    - "outcome-unknown: a crash before the request is sent also quarantines the job"

unanswered-write-repeated:
  rules: [18]
  description: "An external write that got no response is repeated."
  scenarios:
    - "lost-response: a write is not repeated if the partner applies requests but drops the connection"

client-retries-write:
  rules: [18]
  description: "The HTTP client silently retries a failed write."
  scenarios:
    - "lost-response: a write is not repeated if the partner applies requests but drops the connection"
    - "status-codes: 500 from the partner is an unknown outcome and is not retried"

write-retried-in-background:
  rules: [18]
  description: "A write that got no response is retried in the background."
  scenarios: ["status-codes: a write with no response is not retried in the background"]

reset-means-not-performed:
  rules: [18]
  description: "A connection reset is treated as proof that the write was not performed."
  scenarios:
    - "lost-response: a write is not repeated if the partner resets connections"
    - "lost-response: a write is not repeated if the partner applies requests but drops the connection"

timeout-means-not-performed:
  rules: [18]
  description: "A timeout is treated as proof that the write was not performed."
  scenarios:
    - "lost-response: a write is not repeated if the partner applies requests but does not respond"

bad-gateway-means-not-performed:
  rules: [18]
  description: "Status 502 is treated as not performed."
  scenarios: ["status-codes: 502 from the partner is an unknown outcome and is not retried"]

some-server-errors-not-performed:
  rules: [18]
  description: "Statuses 500 and 504 are treated as not performed."
  scenarios:
    - "status-codes: 500 from the partner is an unknown outcome and is not retried"
    - "status-codes: 504 from the partner is an unknown outcome and is not retried"

client-errors-unknown:
  rules: [18]
  description: "Statuses 400 to 428 are treated as unknown outcomes."
  scenarios:
    - "status-codes: 404 from the partner counts as a failure and is retried"
    - "status-codes: 422 from the partner counts as a failure and is retried"

conflict-or-redirect-means-performed:
  rules: [18]
  description: "Statuses 302 and 409 are treated as performed."
  scenarios:
    - "status-codes: 302 from the partner is an unknown outcome and is not retried"
    - "status-codes: 409 from the partner counts as a failure and is retried"

some-successes-unknown:
  rules: [18]
  description: "Statuses 201 and 204 are treated as unknown outcomes."
  scenarios: ["status-codes: from the partner completes the job"]

rejected-write-not-counted:
  rules: [18, 8]
  description: "A rejected write does not count as a failure, so it is retried forever."
  scenarios: ["status-codes: 404 from the partner counts as a failure and is retried"]

unavailable-is-unknown:
  rules: [18, 21]
  description: "Status 503 is treated as an unknown outcome."
  scenarios: ["outage: one job that always gets 503 is quarantined without a pause"]

refused-connection-is-unknown:
  rules: [18, 21]
  description: "A refused connection is treated as an unknown outcome."
  scenarios: ["outage: one failure and a failed probe"]

performed-write-repeated:
  rules: [18]
  description: "The next attempt repeats a write that has already succeeded."
  scenarios: ["partner: a confirmed write is not repeated by the next attempt"]

late-response-discarded:
  rules: [19]
  description: "A late response to a superseded attempt is not stored as evidence."
  scenarios: ["presumed-dead: a late response from the partner is stored as evidence"]

unknown-outcome-labeled-attempt-limit:
  rules: [19, 26]
  description: "An unknown outcome is labeled `attempt limit`."
  scenarios:
    - "outcome-unknown: a crash after the request is sent quarantines the job without a second write"

key-not-sent:
  rules: [20]
  description: "The idempotency key is not sent to the external service."
  scenarios: ["partner: the worker sends the job ID as the idempotency key"]

random-idempotency-key:
  rules: [20]
  description: "Each request has a random idempotency key instead of the job ID."
  scenarios: ["partner: the worker sends the job ID as the idempotency key"]

key-enables-retries:
  rules: [20]
  description: "A failed write is silently retried if it has an idempotency key."
  scenarios:
    - "partner: sending an idempotency key does not permit a retry"
    - "partner: a lost response is not retried even if the partner supports idempotency keys"

failed-probe-ignored:
  rules: [21]
  description: "A failed health probe does not trigger an outage."
  scenarios: ["outage: one failure and a failed probe"]

failures-added-across-dependencies:
  rules: [21]
  description: "Failures of different dependencies count toward the same outage."
  scenarios: ["outage-detection: failures against different dependencies do not add up"]

success-does-not-reset-failures:
  rules: [21]
  description: "A successful call does not reset the dependency's failure count."
  scenarios: ["outage-detection: with successes in between are not an outage"]

one-message-triggers-outage:
  rules: [21]
  description: "Repeated failures of a single message trigger an outage."
  scenarios: ["outage-detection: one job that fails repeatedly is not an outage"]

outage-one-failure-later:
  rules: [21]
  description: "Declaring an outage takes one failed message too many."
  scenarios: ["outage-detection: three jobs that fail together are an outage"]

outage-one-failure-earlier:
  rules: [21]
  description: "Declaring an outage takes one failed message too few."
  scenarios: ["outage-detection: two jobs that fail together are not an outage"]

throttling-counted:
  rules: [21]
  description: "Status 429 from the external service counts toward the attempt limit."
  scenarios: ["outage: rate limiting never counts as a failure"]

throttled-read-counted:
  rules: [21]
  description: "Status 429 from the document store counts toward the attempt limit."
  scenarios: ["status-codes: 429 from the document store does not count as a failure"]

malformed-blamed-on-the-store:
  rules: [21, 10]
  description: "A malformed document is treated as a failure of the document store."
  scenarios: ["outage-detection: malformed documents are not an outage"]

probe-ignores-status:
  rules: [21, 22]
  description: "A health probe accepts any response, including 5xx."
  scenarios: ["several-crashes: the crashes do not count if the partner is down"]

outage-failures-counted:
  rules: [22]
  description: "Failures during an outage still count toward the attempt limit."
  scenarios: ["outage: several jobs that fail"]

outage-does-not-pause:
  rules: [22]
  description: "An outage does not pause the fleet."
  scenarios: ["outage: several jobs that fail", "outage: one failure and a failed probe"]

received-while-paused:
  rules: [22, 30]
  description: "Workers receive messages while the fleet is paused."
  scenarios:
    - "outage: messages stay in the queue until a long outage ends"
    - "trial: an operator's pause lasts until an operator resumes"

pause-never-ends:
  rules: [22]
  description: "A pause lasts until an operator ends it, even if the dependency recovers."
  scenarios: ["outage: one failure and a failed probe"]

pause-ends-without-a-probe:
  rules: [22]
  description: "A pause ends without probing the dependency."
  scenarios: ["outage: messages stay in the queue until a long outage ends"]

probe-writes:
  rules: [22]
  description: "A health probe writes to the external service."
  scenarios: ["outage: one failure and a failed probe"]

no-probe-before-quarantine:
  rules: [22]
  description: "A job at the attempt limit is quarantined without probing the dependency that failed."
  scenarios: ["outage-detection: a probe at the attempt limit detects that the"]

several-crashes-ignored:
  rules: [23]
  description: "Several crashes within a short time do not trigger a health check."
  scenarios: ["several-crashes: the crashes count if all dependencies are healthy"]

one-message-triggers-health-check:
  rules: [23]
  description: "Repeated crashes on a single message trigger a health check."
  scenarios: ["five-messages: limit: 3"]

crashes-always-blamed-on-outage:
  rules: [23]
  description: "After several crashes, the crashes stop counting even if all dependencies are healthy."
  scenarios: ["several-crashes: the crashes count if all dependencies are healthy"]

outage-crashes-counted:
  rules: [23]
  description: "After several crashes, the crashes still count even if a dependency is down."
  scenarios: ["several-crashes: the crashes do not count if the partner is down"]

health-check-skips-external-service:
  rules: [23]
  description: "The health check after several crashes skips the external service."
  scenarios: ["several-crashes: the crashes do not count if the partner is down"]

startup-requires-database:
  rules: [24]
  description: "A worker exits if the database is unresponsive at startup."
  scenarios: ["database-recovery: the worker waits if the database hangs at startup"]

unresponsive-connection-kept:
  rules: [24]
  description: "An unresponsive connection is never removed from the pool."
  scenarios:
    - "database-recovery: the publisher replaces database connections that stop responding"
    - "database-recovery: the worker replaces database connections that stop responding"

aborted-transaction-is-fatal:
  rules: [24]
  description: "A process exits if the database aborts its transaction or is read-only."
  scenarios:
    - "database-recovery: a suspended publisher recovers after the database ends its transaction"
    - "database-outage: all jobs complete after the database is temporarily read-only"

content-reencoded:
  rules: [25]
  description: "The quarantined content is converted to UTF-8 instead of being stored exactly."
  scenarios: ["content: content that is not valid UTF-8 is stored byte for byte"]

content-truncated:
  rules: [25]
  description: "The quarantined content is truncated to 64 bytes."
  scenarios: ["five-messages: limit: 1"]

content-missing-last-byte:
  rules: [25]
  description: "The quarantined content is missing its last byte."
  scenarios: ["content: content that is not valid UTF-8 is stored byte for byte"]

record-omits-body:
  rules: [25]
  description: "The quarantine record omits the message body."
  scenarios:
    - "five-messages: limit: 1"
    - "invalid-messages: undecodable bodies are quarantined byte for byte"

last-stage-from-first-attempt:
  rules: [25]
  description: "The quarantine record takes its last stage from the first attempt."
  scenarios: ["content: the last stage comes from the last attempt"]

record-omits-attempts:
  rules: [25]
  description: "The quarantine record omits the attempts."
  scenarios: ["five-messages: limit: 1"]

record-omits-count:
  rules: [25]
  description: "The quarantine record has a failure count of zero."
  scenarios: ["content: the last stage comes from the last attempt"]

timeout-labeled-attempt-limit:
  rules: [26]
  description: "A job that timed out is labeled `attempt limit`."
  scenarios: ["attempts: a job that always exceeds its deadline is quarantined as timed out"]

replayed-without-a-cause:
  rules: [27]
  description: "A job can be replayed without a recorded cause."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

unknown-outcome-replayed-unresolved:
  rules: [27]
  description: "A job with an unknown outcome can be replayed without `resolve not-done`."
  scenarios: ["operator: an unknown outcome can be replayed only after it is resolved as not done"]

replayed-after-done:
  rules: [27]
  description: "A job can be replayed after it was resolved as done."
  scenarios:
    - "operator: an unknown outcome that is resolved as done completes without another write"

replayed-twice:
  rules: [27]
  description: "A record can be replayed more than once."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

replay-keeps-the-count:
  rules: [27]
  description: "A replay does not reset the attempt count."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

replayed-automatically:
  rules: [27]
  description: "A quarantined job is replayed automatically."
  scenarios: ["operator: a quarantined job can be inspected and is not replayed automatically"]

replay-deletes-record:
  rules: [27]
  description: "A replay deletes the quarantine record."
  scenarios:
    - "operator: a replay needs a cause, resets the attempt count and keeps the history"
    - "replay: a job that is quarantined again after a replay keeps both records"

cause-not-stored:
  rules: [27]
  description: "The cause that an operator enters is not stored."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

checked-note-not-stored:
  rules: [27]
  description: "The operator's `--checked` note is not stored."
  scenarios: ["operator: an unknown outcome can be replayed only after it is resolved as not done"]

resolve-done-omits-text:
  rules: [27]
  description: "`resolve done` completes the job without its text."
  scenarios:
    - "operator: an unknown outcome that is resolved as done completes without another write"

resolve-done-enqueues-job:
  rules: [27]
  description: "`resolve done` also enqueues the job again."
  scenarios:
    - "operator: an unknown outcome that is resolved as done completes without another write"

capacity-ignored:
  rules: [28]
  description: "The quarantine capacity is ignored."
  scenarios: ["handoff: a full quarantine stops consumption until an operator resumes it"]

capacity-one-more:
  rules: [28]
  description: "Quarantine accepts one record more than its capacity."
  scenarios: ["handoff: a full quarantine stops consumption until an operator resumes it"]

capacity-counts-closed-records:
  rules: [28]
  description: "Resolved and replayed records count toward the quarantine capacity."
  scenarios: ["brake-threshold: resolving a record frees capacity in quarantine"]

failed-record-drops-message:
  rules: [28]
  description: "A message is deleted even though its quarantine record could not be written."
  scenarios: ["handoff: consumption stops if quarantine rejects writes"]

failed-record-does-not-stop-fleet:
  rules: [28]
  description: "Workers keep receiving while quarantine records cannot be written."
  scenarios: ["handoff: consumption stops if quarantine rejects writes"]

received-while-stopped:
  rules: [28, 30]
  description: "Workers receive messages while the fleet is stopped."
  scenarios:
    - "handoff: a full quarantine stops consumption until an operator resumes it"
    - "handoff: consumption stops if quarantine rejects writes"

restart-ends-the-stop:
  rules: [28, 30]
  description: "Restarting a worker resumes a stopped fleet."
  scenarios: ["brake: the fleet stops if every job fails, and stays stopped after restarts"]

no-brake:
  rules: [29]
  description: "The fleet never stops, however many jobs reach the attempt limit."
  scenarios: ["brake: jobs quarantined before a restart count toward the brake"]

brake-at-threshold:
  rules: [29]
  description: "The fleet stops when the quarantine rate equals the threshold instead of exceeding it."
  scenarios: ["brake-threshold: the fleet stops above the threshold, but not exactly at it"]

brake-after-five-jobs:
  rules: [29]
  description: "The brake applies after five finished jobs instead of ten."
  scenarios: ["brake: jobs quarantined before a restart count toward the brake"]

brake-after-eleven-jobs:
  rules: [29]
  description: "The brake applies after eleven finished jobs instead of ten."
  scenarios: ["brake: jobs quarantined before a restart count toward the brake"]

timeouts-bypass-brake:
  rules: [29]
  description: "A job that timed out is quarantined even if the quarantine rate is too high."
  scenarios: ["brake-threshold: timed-out jobs trigger the brake and are held back by it"]

brake-ignores-timeouts:
  rules: [29]
  description: "Jobs that timed out do not count toward the quarantine rate."
  scenarios: ["brake-threshold: timed-out jobs trigger the brake and are held back by it"]

window-too-wide:
  rules: [29]
  description: "The quarantine rate covers the last 500 jobs instead of 50."
  scenarios: ["brake-threshold: only the last 50 jobs count"]

window-too-narrow:
  rules: [29]
  description: "The quarantine rate covers the last 20 jobs instead of 50."
  scenarios: ["brake-threshold: only the last 50 jobs count"]

resume-keeps-the-window:
  rules: [29, 30]
  description: "`operator resume` does not reset the window for the quarantine rate."
  scenarios: ["brake-threshold: the fleet stops above the threshold, but not exactly at it"]

brake-ignores-resume:
  rules: [29]
  description: "The quarantine rate includes jobs that finished before the last resume."
  scenarios: ["brake-threshold: the fleet stops above the threshold, but not exactly at it"]

resume-ends-the-trial:
  rules: [30]
  description: "`operator resume` ends a trial."
  scenarios: ["trial: a trial keeps its configured length across an operator's pause"]

pause-ends-the-trial:
  rules: [30]
  description: "`operator pause` ends a trial."
  scenarios: ["trial: a trial keeps its configured length across an operator's pause"]

pause-advances-the-trial:
  rules: [30]
  description: "Messages that finish during a pause count toward the trial."
  scenarios: ["trial: a job that finishes during a pause does not advance the trial"]

operator-pause-ends-automatically:
  rules: [30]
  description: "Workers end a pause that an operator requested."
  scenarios: ["trial: an operator's pause lasts until an operator resumes"]

paused-overrides-stopped:
  rules: [30]
  description: "A fleet that is both stopped and paused is reported as paused."
  scenarios: ["brake-threshold: the fleet stops above the threshold, but not exactly at it"]

no-redrive-warning:
  rules: [31]
  description: "The worker does not warn if `maxReceiveCount` is too low."
  scenarios: ["shutdown: deployments dead-letter a message if maxReceiveCount is too low"]

warning-omits-quarantine-receive:
  rules: [31]
  description: "The `maxReceiveCount` check omits the receive that quarantines the job."
  scenarios: ["shutdown: deployments dead-letter a message if maxReceiveCount is too low"]

finished-job-failed:
  rules: [32]
  description: "The reconciler marks a finished job as failed."
  scenarios: ["dead-letters: completed jobs in the dead-letter queue stay completed"]

running-job-failed:
  rules: [32]
  description: "The reconciler marks a job as failed while a live worker can still commit it."
  scenarios: ["dead-letters: the reconciler waits while an attempt can still commit"]

unknown-outcome-failed:
  rules: [32]
  description: "The reconciler marks a job with an unknown outcome as failed."
  scenarios: ["dead-letters: a write with no recorded response is quarantined, not failed"]

failure-omits-attempts:
  rules: [32]
  description: "The failure record omits the job's attempts."
  scenarios: ["dead-letters: a dead-lettered job stays pending until the reconciler fails it"]

never-attempted-not-reported:
  rules: [32]
  description: "A failed job without attempts is not reported as `never attempted`."
  scenarios: ["dead-letters: a job that was never attempted says so in its error"]

failure-omits-last-error:
  rules: [32]
  description: "The failure summary omits the last error."
  scenarios: ["client: a failed job reports its error"]

finished-dead-letter-not-deleted:
  rules: [32]
  description: "The dead letter of a finished job is not deleted."
  scenarios: ["dead-letters: completed jobs in the dead-letter queue stay completed"]

dead-letter-deleted-first:
  rules: [32, 16]
  description: "A dead letter is deleted before its job reaches a terminal state."
  scenarios: ["dead-letters: a job fails once after the reconciler is killed at"]

receives-after-sigterm:
  rules: [33]
  description: "The worker starts new receives after SIGTERM."
  scenarios: ["shutdown: an idle worker stops polling and exits cleanly when stopped"]

worker-exits-with-error:
  rules: [33]
  description: "The worker exits with code 1 after SIGTERM."
  scenarios: ["shutdown: an idle worker stops polling and exits cleanly when stopped"]

shutdown-abandons-work:
  rules: [33]
  description: "Work in flight is abandoned on SIGTERM."
  scenarios: ["shutdown: a job in flight at SIGTERM finishes within the grace period"]

shutdown-does-not-release:
  rules: [33]
  description: "Unfinished messages are not released when the grace period ends."
  scenarios: ["shutdown: a job that outlasts the grace period is released"]

late-response-accepted:
  rules: [19]
  description: "A late response to a superseded attempt is recorded as the outcome of the write."
  scenarios: ["presumed-dead: a late response from the partner is stored as evidence"]

revival-not-recorded:
  rules: [13, 25]
  description: "No evidence is stored when a worker that was presumed dead turns out to be alive."
  scenarios: ["presumed-dead: a presumed crash still counts once it has led to quarantine"]

health-check-after-two-crashes:
  rules: [23]
  description: "Two crashes trigger a health check instead of three."
  scenarios: ["several-crashes: two crashes do not pause the fleet"]

health-check-after-four-crashes:
  rules: [23]
  description: "It takes four crashes to trigger a health check instead of three."
  scenarios: ["several-crashes: the crashes do not count if the partner is down"]

failure-has-wrong-receive-count:
  rules: [32]
  description: "The failure record always has a receive count of 1."
  scenarios: ["dead-letters: a dead-lettered job stays pending until the reconciler fails it"]

record-omits-outcomes:
  rules: [25]
  description: "The quarantine record omits how each attempt ended."
  scenarios: ["content: the last stage comes from the last attempt"]

restart-ends-the-trial:
  rules: [30, 14]
  description: "Restarting a worker ends a trial."
  scenarios: ["trial: a trial keeps its configured length across an operator's pause"]

restart-ends-the-pause:
  rules: [30]
  description: "Restarting a worker ends an operator's pause."
  scenarios: ["trial: an operator's pause lasts until an operator resumes"]

publisher-exits-with-error:
  rules: [33]
  description: "The publisher exits with code 1 after SIGTERM."
  scenarios: ["shutdown: an idle publisher exits cleanly when stopped"]

status-counts-closed-records:
  rules: [30, 28]
  description: "`operator status` counts resolved and replayed records as in quarantine."
  scenarios: ["operator: the status shows the number of in-flight, quarantined and pending jobs"]

status-counts-finished-jobs:
  rules: [30, 3]
  description: "`operator status` counts finished jobs as pending."
  scenarios: ["operator: the status shows the number of in-flight, quarantined and pending jobs"]

status-counts-dead-workers:
  rules: [30, 12]
  description: "`operator status` counts dead workers as alive."
  scenarios: ["operator: the status shows the number of in-flight, quarantined and pending jobs"]

# Other ways to break the same requirements.
transient-failure-resets-rejections:
  rules: [5]
  description: "A transient send failure resets the row's rejection count."
  scenarios: ["publishing: a transient error does not reset the count of rejections"]

transient-failure-counted-as-rejection:
  rules: [5]
  description: "A transient send failure increments the row's rejection count."
  scenarios: ["publishing: transient errors do not count as rejections"]

unsendable-counts-as-unsent:
  rules: [6]
  description: "Unsendable rows are counted as unsent."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

lag-reported-early:
  rules: [6]
  description: "The outbox is reported as lagging at a quarter of the threshold."
  scenarios: ["publishing: the outbox reports no lag before the limit is reached"]

attempts-numbered-globally:
  rules: [7, 9]
  description: "Attempts are numbered across all messages instead of per message."
  scenarios: ["five-messages: limit: 3"]

closed-attempt-overwritten:
  rules: [13, 16]
  description: "A late worker overwrites the outcome of an attempt that was already closed."
  scenarios:
    - "presumed-dead: a late response from the partner is stored as evidence"
    - "presumed-dead: a worker that is superseded during processing sends no write"
    - "presumed-dead: a worker that is superseded after its write does not commit"
    - "presumed-dead: a presumed crash still counts once it has led to quarantine"

step-back-counted:
  rules: [9, 21]
  description: "A step-back counts toward the attempt limit."
  scenarios:
    - "redelivery: a crash between commit and delete does not repeat the job"
    - "outage-detection: a probe at the attempt limit detects that the"

constant-retry-backoff:
  rules: [11]
  description: "The delay between attempts does not increase."
  scenarios: ["manual-actions: the retry backoff doubles after each failed attempt"]

deferred-quarantine-without-backoff:
  rules: [25]
  description: "If the document cannot be read for quarantine, the worker retries without a delay."
  scenarios: ["handoff: quarantine is retried if the document cannot be read"]

message-that-stops-the-fleet-dropped:
  rules: [28]
  description: "The message that causes the fleet to stop is deleted."
  scenarios:
    - "handoff: a full quarantine stops consumption until an operator resumes it"
    - "brake: the fleet stops if every job fails, and stays stopped after restarts"

last-stage-from-another-job:
  rules: [25]
  description: "The quarantine record takes its last stage from another job."
  scenarios:
    - "content: the last stage comes from the last attempt"
    - "five-messages: a poison message is quarantined at the attempt limit"

record-includes-other-jobs:
  rules: [25]
  description: "The quarantine record includes the attempts of all jobs."
  scenarios: ["five-messages: limit: 3"]

# Off-by-one errors and other subtle bugs.
key-forgotten-when-finished:
  rules: [2]
  description: "An idempotency key no longer finds its job after the job finishes."
  scenarios: ["submission: a job completes even if the client never gets its ID"]

success-reported-early:
  rules: [3]
  description: "The API reports `succeeded` before the result is committed."
  scenarios: ["attempts: the client does not see a result before it is committed"]

failure-reported-early:
  rules: [3, 32]
  description: "The API reports `failed` after one failed attempt, while the job is still pending."
  scenarios: ["dead-letters: a dead-lettered job stays pending until the reconciler fails it"]

all-unsent-rows-marked:
  rules: [4]
  description: "Marking one row as delivered marks all unsent rows."
  scenarios:
    - "publishing: the publisher sends the backlog after downtime"
    - "publishing: each job completes once if the publisher is killed before marking its row"

delivered-row-stays-unsent:
  rules: [4]
  description: "A row is never marked as delivered."
  scenarios: ["publishing: the publisher sends the backlog after downtime"]

unsendable-after-two-rejections:
  rules: [5]
  description: "A row becomes unsendable after two rejections instead of three."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

unsendable-after-four-rejections:
  rules: [5]
  description: "A row becomes unsendable after four rejections instead of three."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

unsendable-after-ten-failures:
  rules: [5]
  description: "A row becomes unsendable after ten transient failures."
  scenarios: ["publishing: a transient send error is retried until it clears"]

constant-send-backoff:
  rules: [5]
  description: "The delay between sends does not increase."
  scenarios: ["publishing: the publisher backs off while the queue returns errors"]

age-in-milliseconds:
  rules: [6]
  description: "The backlog age is reported in milliseconds instead of seconds."
  scenarios: ["publishing: the outbox reports no lag before the limit is reached"]

jobless-attempt-left-open:
  rules: [7, 9]
  description: "The attempt stays open after a message without a job is quarantined."
  scenarios: ["invalid-messages: undecodable bodies are quarantined byte for byte"]

success-counted:
  rules: [8]
  description: "A successful attempt counts toward the attempt limit."
  scenarios:
    - "attempts: the client does not see a result before it is committed"
    - "redelivery: a crash between commit and delete does not repeat the job"

shutdown-release-counted:
  rules: [8, 33]
  description: "An attempt that is released during shutdown counts toward the attempt limit."
  scenarios: ["shutdown: a job that outlasts the grace period is released"]

crashes-and-errors-counted-separately:
  rules: [8]
  description: "Crashes and handled errors count toward separate limits."
  scenarios: ["attempts: crashes and errors count toward the same attempt limit"]

unknown-job-retried:
  rules: [9]
  description: "A message for an unknown job is retried until it reaches the dead-letter queue."
  scenarios:
    - "invalid-messages: a message for an unknown job is quarantined, and other jobs complete"

undecodable-labeled-unknown-job:
  rules: [9, 26]
  description: "An undecodable message is labeled `unknown job`."
  scenarios: ["invalid-messages: undecodable bodies are quarantined byte for byte"]

extended-too-late:
  rules: [11]
  description: "The visibility timeout is extended only after it has expired."
  scenarios: ["visibility: a job that outlasts the visibility timeout is received once"]

extended-past-the-deadline:
  rules: [11]
  description: "The visibility timeout is still extended after the job's deadline."
  scenarios: ["visibility: extensions stop at the job deadline"]

deadline-cancels-write:
  rules: [11, 18]
  description: "The job deadline cancels an attempt that is waiting for the external service."
  scenarios: ["partner: a response that arrives after the job deadline still completes the job"]

database-restart-kills-workers:
  rules: [13]
  description: "After a database restart, all workers are declared dead."
  prepares: true
  scenarios: ["database-recovery: a database restart does not count as a worker crash"]

trial-after-every-crash:
  rules: [14]
  description: "A crash with only one message in flight also starts a trial."
  scenarios: ["attempt-recorded-first: a crash just after recording an attempt counts as a failure"]

trial-allows-two-messages:
  rules: [14]
  description: "Workers take two messages at a time during a trial."
  scenarios:
    - "concurrent-poison: the first crash does not count, and only the poison message is quarantined"

superseded-deletes-the-message:
  rules: [16, 13]
  description: "A superseded attempt deletes the message."
  scenarios: ["presumed-dead: a superseded worker cannot record the intent to write"]

status-ranges-too-wide:
  rules: [18]
  description: "Status 300 is treated as a success, and 500 as a rejection."
  scenarios:
    - "status-codes: 300 from the partner is an unknown outcome and is not retried"
    - "status-codes: 500 from the partner is an unknown outcome and is not retried"

status-ranges-too-narrow:
  rules: [18]
  description: "Statuses 299, 428, 430 and 499 are treated as unknown outcomes."
  scenarios:
    - "status-codes: 299 from the partner completes the job"
    - "status-codes: 428 from the partner counts as a failure and is retried"
    - "status-codes: 499 from the partner counts as a failure and is retried"

rare-server-errors-not-performed:
  rules: [18]
  description: "Statuses 501 and 505 to 599 are treated as not performed."
  scenarios:
    - "status-codes: 501 from the partner is an unknown outcome and is not retried"
    - "status-codes: 505 from the partner is an unknown outcome and is not retried"
    - "status-codes: 599 from the partner is an unknown outcome and is not retried"

client-retries-unperformed-write:
  rules: [18]
  description: "The HTTP client silently retries a write that the service reports as not performed."
  scenarios: ["outage-detection: one job that fails repeatedly is not an outage"]

no-response-not-a-dependency-failure:
  rules: [21]
  description: "A write that gets no response does not count as a failure of the external service."
  scenarios: ["outage-detection: a partner that never responds is an outage"]

wrong-dependency-probed:
  rules: [21, 22]
  description: "After a failure, the worker probes the wrong dependency."
  scenarios: ["outage: one failure and a failed probe"]

success-resets-all-dependencies:
  rules: [21]
  description: "A successful call to one dependency resets the failures of all dependencies."
  scenarios: ["outage: several jobs that fail against the partner in a row pause the fleet"]

outage-excuses-unrelated-failures:
  rules: [22]
  description: "After an outage, failures unrelated to that dependency also stop counting."
  scenarios: ["outage-detection: an outage does not excuse earlier or unrelated failures"]

outage-excuses-earlier-failures:
  rules: [22]
  description: "After an outage, failures from before the dependency's last success also stop counting."
  scenarios: ["outage-detection: an outage does not excuse earlier or unrelated failures"]

outage-excuses-only-last-failure:
  rules: [22]
  description: "After an outage, only the most recent failure stops counting."
  scenarios: ["outage: several jobs that fail"]

serialization-failure-is-fatal:
  rules: [24]
  description: "A process exits after a serialization failure."
  scenarios: ["database-recovery: a commit that fails with the transient error 40001 is retried"]

connection-limit-is-fatal:
  rules: [24]
  description: "A process exits if the database has no free connections."
  scenarios: ["database-recovery: a commit that fails with the transient error 53300 is retried"]

database-shutdown-is-fatal:
  rules: [24]
  description: "A process exits if the database cancels a statement or shuts down."
  scenarios: ["database-recovery: a commit that fails with the transient error 57014 is retried"]

quarantined-without-next-receive:
  rules: [25]
  description: "A job is quarantined right after its last failure instead of on the next receive."
  scenarios:
    - "attempts: a temporary read error is retried, and a malformed document is quarantined"

record-omits-times:
  rules: [25]
  description: "The quarantine record omits when each attempt began."
  scenarios: ["five-messages: limit: 1"]

record-omits-incarnations:
  rules: [25]
  description: "The quarantine record omits the incarnation of each attempt."
  scenarios: ["five-messages: limit: 1"]

record-omits-stages:
  rules: [25]
  description: "The quarantine record omits the stage of each attempt."
  scenarios: ["five-messages: limit: 1"]

attempt-limit-labeled-timed-out:
  rules: [26]
  description: "A job that reaches the attempt limit is labeled `timed out`."
  scenarios:
    - "attempts: crashes and errors count toward the same attempt limit"
    - "client: a quarantined job reports its state and label"

resolved-twice:
  rules: [27]
  description: "A record can be resolved more than once."
  scenarios: ["operator: an unknown outcome can be replayed only after it is resolved as not done"]

resolved-after-replay:
  rules: [27]
  description: "A record can be resolved after it was replayed."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

replayed-records-not-listed:
  rules: [27]
  description: "`operator list` omits replayed records."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

replay-sends-two-messages:
  rules: [27]
  description: "A replay enqueues the job twice."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

replay-deletes-attempts:
  rules: [27]
  description: "A replay deletes the job's earlier attempts."
  scenarios: ["operator: a replay needs a cause, resets the attempt count and keeps the history"]

operator-actions-not-logged:
  rules: [27]
  description: "Operator commands are not recorded in the audit log."
  scenarios:
    - "operator: a replay needs a cause, resets the attempt count and keeps the history"
    - "operator: an unknown outcome can be replayed only after it is resolved as not done"

capacity-one-less:
  rules: [28]
  description: "Quarantine accepts one record fewer than its capacity."
  scenarios: ["handoff: a full quarantine stops consumption until an operator resumes it"]

brake-after-nine-jobs:
  rules: [29]
  description: "The brake applies after nine finished jobs instead of ten."
  scenarios: ["brake: jobs quarantined before a restart count toward the brake"]

window-one-wider:
  rules: [29]
  description: "The quarantine rate covers the last 51 jobs instead of 50."
  scenarios: ["brake-threshold: only the last 50 jobs count"]

window-one-narrower:
  rules: [29]
  description: "The quarantine rate covers the last 49 jobs instead of 50."
  scenarios: ["brake-threshold: only the last 50 jobs count"]

trial-overrides-paused:
  rules: [30]
  description: "A fleet that is paused during a trial is reported as `trial`."
  scenarios: ["trial: a trial keeps its configured length across an operator's pause"]

trial-ignores-pause:
  rules: [30]
  description: "Workers take messages during a pause if a trial is running."
  scenarios: ["trial: a job that finishes during a pause does not advance the trial"]

status-omits-reason:
  rules: [30]
  description: "`operator status` omits why the fleet is paused or stopped."
  scenarios:
    - "brake-threshold: the fleet stops above the threshold, but not exactly at it"
    - "trial: a trial keeps its configured length across an operator's pause"

warning-omits-extra-receives:
  rules: [31]
  description: "The `maxReceiveCount` check omits the expected extra receives."
  scenarios: ["shutdown: a maxReceiveCount that is one too low causes a warning"]

failure-reports-first-error:
  rules: [32]
  description: "The failure summary has the first error instead of the last."
  scenarios: ["client: a job with several errors reports the last one"]

open-dead-letter-deleted:
  rules: [32]
  description: "A dead letter is deleted while a worker can still commit its job."
  scenarios: ["dead-letters: the reconciler waits while an attempt can still commit"]

open-dead-letter-rechecked-at-once:
  rules: [32]
  description: "The reconciler rechecks a running job's dead letter without a delay."
  scenarios: ["dead-letters: the reconciler waits while an attempt can still commit"]

no-grace-period:
  rules: [33]
  description: "Work in flight is released immediately on SIGTERM."
  scenarios: ["shutdown: a job in flight at SIGTERM finishes within the grace period"]

unlimited-grace-period:
  rules: [33]
  description: "Work in flight continues past the grace period after SIGTERM."
  scenarios: ["shutdown: a job that outlasts the grace period is released"]

reconciler-exits-with-error:
  rules: [33]
  description: "The reconciler exits with code 1 after SIGTERM."
  scenarios: ["dead-letters: the reconciler can run as a long-lived process"]

# Bugs in less common code paths.
oversized-row-retried-forever:
  rules: [5]
  description: "A row that is too large for the queue is retried forever."
  scenarios: ["publishing: a transient error does not reset the count of rejections"]

rejected-entry-retried-forever:
  rules: [5]
  description: "A batch entry that is permanently rejected is retried forever."
  scenarios:
    - "batches: only the bad row is unsendable if the queue rejects its entry with InvalidMessageContents"

age-includes-unsendable-rows:
  rules: [6]
  description: "The backlog age includes unsendable rows, so the outbox lags forever."
  scenarios:
    - "publishing: a permanently rejected row becomes unsendable and does not block other rows"

failed-job-started-again:
  rules: [7, 32]
  description: "A duplicate message restarts a failed job."
  scenarios: ["dead-letters: a dead-lettered job stays pending until the reconciler fails it"]

quarantined-job-failed:
  rules: [32, 27]
  description: "The reconciler marks a quarantined job as failed."
  scenarios: ["client: a quarantined job reports its state and label"]

one-batch-reconciled:
  rules: [32]
  description: "`operator reconcile` stops after its first batch."
  scenarios: ["dead-letters: completed jobs in the dead-letter queue stay completed"]

no-backoff-when-throttled:
  rules: [21, 11]
  description: "A throttled message is released without a delay."
  scenarios: ["visibility: rate limits and dependency errors also trigger the retry backoff"]

no-backoff-after-dependency-failure:
  rules: [11]
  description: "A message is released without a delay after a dependency failure."
  scenarios: ["visibility: rate limits and dependency errors also trigger the retry backoff"]

read-timeout-blamed-on-document:
  rules: [21, 10]
  description: "A read timeout is blamed on the document instead of the store."
  scenarios:
    - "outage-detection: a document store that drops all traffic is an outage, and no attempt counts"

read-reset-blamed-on-document:
  rules: [21, 10]
  description: "A connection reset during a read is blamed on the document instead of the store."
  scenarios:
    - "outage-detection: a document store that resets connections is an outage, and no attempt counts"

receive-recorded-twice:
  rules: [7]
  description: "Retrying the insert for one receive creates a second attempt."
  scenarios: ["attempts: a database write is applied once even if its reply is lost"]

intent-not-idempotent:
  rules: [17]
  description: "An attempt cannot record its intent again after the first reply is lost."
  scenarios: ["attempts: a database write is applied once even if its reply is lost"]

outage-replaces-operator-pause:
  rules: [30, 22]
  description: "An outage replaces an operator's pause, so the fleet resumes when the outage ends."
  scenarios: ["outage: the end of an outage does not end an operator's pause"]

recovery-ends-the-trial:
  rules: [30]
  description: "A trial ends when the fleet recovers from an outage."
  scenarios: ["trial: an outage neither ends nor advances the trial"]

old-crashes-trigger-health-check:
  rules: [23]
  description: "Crashes that already triggered a health check can trigger another."
  scenarios: ["several-crashes: the crashes count if all dependencies are healthy"]

crash-window-ignored:
  rules: [23]
  description: "Crashes trigger a health check even if they are far apart."
  scenarios: ["several-crashes: crashes that are far apart do not pause the fleet"]

health-check-skips-document-store:
  rules: [23]
  description: "The health check after several crashes skips the document store."
  scenarios: ["several-crashes: the crashes do not count if the document-store is down"]

record-omits-errors:
  rules: [25]
  description: "The quarantine record omits the error of each attempt."
  scenarios: ["content: content that is not valid UTF-8 is stored byte for byte"]

content-only-at-attempt-limit:
  rules: [25]
  description: "The document is stored only in records labeled `attempt limit`."
  scenarios:
    - "outcome-unknown: a crash after the request is sent quarantines the job without a second write"

resolve-done-drops-note:
  rules: [27]
  description: "The `--checked` note of `resolve done` is not stored."
  scenarios:
    - "operator: an unknown outcome that is resolved as done completes without another write"

resolution-replaces-cause:
  rules: [27]
  description: "After `resolve not-done`, a job can be replayed without a recorded cause."
  scenarios: ["operator: an unknown outcome can be replayed only after it is resolved as not done"]

capacity-counts-replayed-records:
  rules: [28]
  description: "Replayed records count toward the quarantine capacity."
  scenarios: ["replay: a job that is quarantined again after a replay keeps both records"]

replay-repeats-write:
  rules: [18, 27]
  description: "A replay repeats an external write that has already succeeded."
  scenarios: ["replay: a replay does not repeat a confirmed write"]

undecodable-bypasses-capacity:
  rules: [28]
  description: "A full quarantine still accepts undecodable messages."
  scenarios: ["invalid-messages: an invalid message stays in the queue if quarantine is full"]

unknown-status-not-a-dependency-failure:
  rules: [21]
  description: "A status with an unknown outcome, such as 502, is not a failure of the external service."
  scenarios: ["outage-statuses: a partner whose gateway responds with 502"]

rejected-writes-never-pause:
  rules: [21]
  description: "A 4xx response of the external service is always blamed on the job."
  scenarios: ["outage-statuses: three jobs that get 403 from the partner"]

rejected-reads-never-pause:
  rules: [21]
  description: "A 4xx response of the document store is always blamed on the job."
  scenarios: ["outage-statuses: three jobs that get 404 from the document-store"]

throttling-never-pauses:
  rules: [21]
  description: "Workers keep receiving while the external service rate-limits every job."
  scenarios: ["outage-statuses: three jobs that get 429 from the partner"]

probe-accepts-client-errors:
  rules: [21, 22]
  description: "A health probe accepts a 4xx response."
  scenarios: ["outage-statuses: a partner whose gateway responds with 403"]

retry-after-ignored:
  rules: [11]
  description: "A throttled message is released before the time in `Retry-After`."
  scenarios: ["visibility: a throttled job waits for the Retry-After of the partner"]

crashes-during-writes-ignored:
  rules: [23]
  description: "Crashes during the external write never pause the fleet."
  scenarios: ["several-crashes: crashes during writes pause the fleet"]

brake-ignores-unknown-outcomes:
  rules: [29]
  description: "Unknown outcomes do not count toward the quarantine rate."
  scenarios: ["brake-threshold: unknown outcomes trigger the brake"]

brake-ignores-invalid-messages:
  rules: [29]
  description: "Messages without a job do not count toward the quarantine rate."
  scenarios: ["brake-threshold: undecodable messages trigger the brake"]

limits-apply-to-existing-record:
  rules: [28]
  description: "The fleet stops for a redelivered message that already has its record."
  scenarios: ["invalid-messages: a message that has filled quarantine"]

fatal-download-repeated:
  rules: [25]
  description: "A document is downloaded for its record although its download kills the worker."
  scenarios: ["downloads: a document that kills the worker during its download"]

fatal-copy-repeated:
  rules: [25]
  description: "The download for a record is repeated after it has killed a worker."
  scenarios: ["downloads: a download that kills the worker during quarantine"]

copy-deferred-forever:
  rules: [25]
  description: "A job whose document cannot be read is never quarantined."
  scenarios: ["downloads: a document that always gets 500"]

copy-ignores-outage:
  rules: [25, 22]
  description: "An outage of the document store during quarantine does not pause the fleet."
  scenarios: ["downloads: quarantine waits for the end of an outage"]

size-limit-ignored:
  rules: [10]
  description: "A document of any size is downloaded."
  scenarios: ["downloads: a document above the size limit"]

size-limit-one-less:
  rules: [10]
  description: "A document of exactly the maximum size is rejected."
  scenarios: ["downloads: a document of exactly the maximum size"]
