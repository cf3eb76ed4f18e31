# The mutants of the document service. Their code is in patches/; see README.md.
#   rules:       the rules in ../RULES.md that the mutant breaks
#   description: the bug, as shown in reports
#   prepares:    true if the mutant changes the schema, so `prepare` must run with it enabled
#   scenarios:   the scenarios that should catch it, as `FEATURE: PART OF THE SCENARIO NAME`

responds-before-commit:
  rules: [1]
  description: "The API returns the job ID before its transaction commits."
  scenarios: ["submission: K10 a", "submission: K10 b"]

outbox-row-committed-separately:
  rules: [1]
  description: "The job and its outbox row are committed in separate transactions."
  scenarios: ["submission: K10 b", "submission: K10 c"]

same-key-new-job:
  rules: [2]
  description: "Repeating an idempotency key creates a new job."
  scenarios: ["submission: K10 a", "submission: the network repeats"]

concurrent-submission-fails:
  rules: [2]
  description: "Concurrent requests with the same key get a server error, except for the first."
  scenarios: ["submission: K10 a"]

key-reuse-not-detected:
  rules: [2]
  description: "A known key with different content is treated as the same request."
  scenarios: ["submission: K10 d"]

json-key-order-matters:
  rules: [2]
  description: "The same JSON with reordered keys is treated as different content."
  scenarios: ["submission: K10 e"]

key-reuse-returns-500:
  rules: [2]
  description: "A known key with different content gets 500 instead of 422."
  scenarios: ["submission: K10 d"]

success-reported-late:
  rules: [3]
  description: "The API reports `pending` for five seconds after the result is committed."
  scenarios: ["attempts: the client reads", "client: whole text"]

status-omits-label:
  rules: [3, 26]
  description: "The status of a quarantined job omits its label."
  scenarios: ["client: told as such"]

status-omits-text:
  rules: [3]
  description: "The status of a successful job omits its text."
  scenarios: ["client: whole text"]

status-truncates-text:
  rules: [3]
  description: "The status of a successful job includes only the start of its text."
  scenarios: ["client: whole text"]

status-omits-error:
  rules: [3, 32]
  description: "The status of a failed job omits its error."
  scenarios: ["client: last error"]

status-omits-metadata:
  rules: [3]
  description: "The status omits the metadata that the client submitted."
  scenarios: ["client: whole text"]

failed-reported-as-pending:
  rules: [3, 32]
  description: "A failed job is reported as pending."
  scenarios: ["client: last error"]

quarantined-reported-as-failed:
  rules: [3, 26]
  description: "A quarantined job is reported as failed."
  scenarios: ["client: told as such"]

result-has-wrong-text:
  rules: [15]
  description: "The result contains text that is not in the document."
  scenarios: ["client: whole text", "client: pages"]

result-truncated:
  rules: [15]
  description: "The stored result is truncated."
  scenarios: ["client: whole text"]

marked-before-sent:
  rules: [4]
  description: "An outbox row is marked as delivered before it is sent."
  scenarios: ["publishing: dies after each acceptance", "publishing: refuses for a while"]

whole-batch-marked:
  rules: [4]
  description: "If the queue accepts one entry, the whole batch is marked as delivered."
  scenarios: ["publishing: entry by entry"]

publishers-share-rows:
  rules: [4]
  description: "Two publishers can claim the same rows."
  scenarios: ["publishing: two publishers share"]

out-of-order-rows-skipped:
  rules: [4]
  description: "A row is never sent if it commits after a row with a higher ID was delivered."
  scenarios: ["publishing: durable after a later one"]

each-row-sent-twice:
  rules: [4]
  description: "Every outbox row is sent twice."
  scenarios: ["publishing: two publishers share", "batches: refuses its batch"]

rejected-row-marked-delivered:
  rules: [4, 5]
  description: "A row that the queue rejects is marked as delivered."
  scenarios: ["publishing: can never be sent"]

unsendable-after-one-rejection:
  rules: [5]
  description: "A row becomes unsendable after one rejection."
  scenarios: ["publishing: can never be sent"]

rejected-row-retried-forever:
  rules: [5]
  description: "A rejected row is retried forever."
  scenarios: ["publishing: can never be sent"]

queue-outage-makes-rows-unsendable:
  rules: [5]
  description: "Transient queue errors are handled as rejections, so rows become unsendable."
  scenarios: ["publishing: refuses for a while"]

no-send-backoff:
  rules: [5]
  description: "A failed send is retried without a delay."
  scenarios: ["publishing: without a pause"]

failing-row-blocks-others:
  rules: [5]
  description: "A row that keeps failing blocks the rows after it."
  scenarios: ["publishing: blocks nobody"]

rejected-row-fails-its-batch:
  rules: [5]
  description: "If one row causes a batch to be rejected, every row in the batch counts as rejected."
  scenarios: ["batches: refuses its batch"]

age-uses-newest-row:
  rules: [6]
  description: "The backlog age is measured from the newest unsent row instead of the oldest."
  scenarios: ["publishing: the outbox lags"]

age-includes-delivered-rows:
  rules: [6]
  description: "The backlog age includes rows that were already delivered."
  scenarios: ["publishing: the outbox lags"]

unsent-counts-every-row:
  rules: [6]
  description: "Delivered rows are counted as unsent."
  scenarios: ["publishing: was down"]

unsendable-not-counted:
  rules: [6]
  description: "The number of unsendable rows is always reported as zero."
  scenarios: ["publishing: can never be sent"]

decoded-before-recorded:
  rules: [7]
  description: "The body is decoded before its attempt is committed."
  scenarios: ["unread-bodies: a foreign body"]

poison-body-decoded-again:
  rules: [7, 25]
  description: "A body that crashes the decoder is decoded again after it reaches the attempt limit."
  scenarios: ["unread-bodies: a foreign body"]

poison-body-decoded-by-reconciler:
  rules: [7, 32]
  description: "The reconciler decodes a body that has already crashed a worker."
  scenarios: ["unread-bodies: not read by the reconciler"]

redelivery-treated-as-duplicate:
  rules: [7]
  description: "Any earlier attempt is taken to mean that the job has finished (K1)."
  scenarios: ["attempts: K1"]

finished-job-started-again:
  rules: [7]
  description: "A duplicate message restarts a finished job."
  scenarios: ["attempts: a duplicate of a finished"]

duplicate-not-deleted:
  rules: [7, 16]
  description: "A duplicate message for a finished job is never deleted."
  scenarios: ["attempts: a duplicate of a finished"]

live-owner-ignored:
  rules: [7]
  description: "A job is started while a live worker is already processing it."
  scenarios: ["attempts: delivered twice"]

live-owners-message-deleted:
  rules: [7]
  description: "A message is deleted while another worker is still processing its job."
  scenarios: ["attempts: delivered twice"]

live-owners-message-released:
  rules: [7]
  description: "A message is released without a delay while another worker is processing its job."
  scenarios: ["attempts: delivered twice"]

crash-during-shutdown-counted:
  rules: [8, 33]
  description: "A crash after a stop request counts toward the attempt limit."
  scenarios: ["shutdown: deploys use up no"]

stop-recorded-late:
  rules: [8, 33]
  description: "The stop request is recorded only after the work has drained."
  scenarios: ["shutdown: inside the grace$"]

crash-counted-for-all-messages:
  rules: [8, 14]
  description: "A crash counts against every message that was in flight."
  scenarios: ["poison-among-neighbours: charges nobody"]

crash-not-counted:
  rules: [8, 14]
  description: "A crash with one message in flight does not count against that message."
  scenarios: ["five-messages: killed each time"]

failures-counted-per-message:
  rules: [8]
  description: "Failures are counted per queue message instead of per job."
  scenarios: ["content: whichever copy"]

malformed-not-counted:
  rules: [8, 10]
  description: "A malformed document does not count as a failure, so it is retried forever."
  scenarios: ["attempts: temporary read failure"]

timeouts-not-counted:
  rules: [8, 11]
  description: "An attempt that times out does not count as a failure."
  scenarios: ["attempts: timed out each time"]

attempt-limit-plus-one:
  rules: [8, 25]
  description: "A job gets one more attempt than the limit allows."
  scenarios: ["five-messages: limit: 3", "attempts: timed out each time"]

attempt-limit-minus-one:
  rules: [8, 25]
  description: "A job gets one fewer attempt than the limit allows."
  scenarios: ["five-messages: limit: 3"]

undecodable-dropped:
  rules: [9]
  description: "An undecodable message is deleted without a quarantine record."
  scenarios: ["foreign: K14"]

undecodable-retried:
  rules: [9]
  description: "An undecodable message is retried until it reaches the dead-letter queue."
  scenarios: ["foreign: K14"]

undecodable-crashes-worker:
  rules: [9]
  description: "An undecodable message crashes the worker."
  scenarios: ["foreign: K14"]

unknown-job-labeled-undecodable:
  rules: [9, 26]
  description: "A message for an unknown job is labeled `undecodable`."
  scenarios: ["foreign: job does not exist"]

unknown-job-dropped:
  rules: [9]
  description: "A message for an unknown job is deleted without a quarantine record."
  scenarios: ["foreign: job does not exist"]

malformed-quarantined-at-once:
  rules: [10]
  description: "A malformed document is quarantined after its first failure."
  scenarios: ["attempts: temporary read failure"]

malformed-succeeds-with-empty-text:
  rules: [10]
  description: "A malformed document succeeds with empty text."
  scenarios: ["attempts: temporary read failure"]

store-outage-blamed-on-message:
  rules: [10, 21]
  description: "An outage of the document store counts against the message."
  scenarios: ["outage: close together are one"]

extended-after-release:
  rules: [11]
  description: "Visibility is still extended after the message is deleted or released."
  scenarios: ["visibility: the pause that was configured"]

never-extended:
  rules: [11]
  description: "The visibility timeout is never extended."
  scenarios: ["visibility: takes longer than"]

hung-extension-blocks-next:
  rules: [11]
  description: "One visibility extension that hangs blocks the following ones."
  scenarios: ["visibility: swallows"]

deadline-ignored:
  rules: [11]
  description: "The job deadline is ignored."
  scenarios: ["attempts: timed out each time"]

no-retry-backoff:
  rules: [11]
  description: "A failed message is released without a delay."
  scenarios: ["visibility: the pause that was configured"]

retry-backoff-too-long:
  rules: [11]
  description: "A failed message always stays invisible for 15 minutes."
  scenarios: ["visibility: the pause that was configured"]

shutdown-release-delayed:
  rules: [11, 33]
  description: "A message released during shutdown stays invisible for ten hours."
  scenarios: ["shutdown: is given back"]

visibility-timeout-too-long:
  rules: [11]
  description: "Messages are received with a visibility timeout of 12 hours."
  scenarios: ["attempts: dies at"]

crash-detected-by-lease-only:
  rules: [12]
  description: "A crash is detected only when the lease expires."
  prepares: true
  scenarios: ["attempts: K1"]

lease-never-expires:
  rules: [12]
  description: "A suspended worker counts as alive forever."
  prepares: true
  scenarios: ["by-hand: a worker that stands still for good", "living-worker: stops while it processes"]

all-declared-dead-after-outage:
  rules: [12, 13]
  description: "After a database outage, the first worker to reconnect declares the others dead."
  prepares: true
  scenarios: ["living-worker: cut off from the database"]

presumed-crash-stays-counted:
  rules: [13]
  description: "A presumed crash still counts after the worker turns out to be alive."
  scenarios: ["living-worker: is charging its death", "living-worker: taken back in between"]

quarantined-attempt-uncounted:
  rules: [13]
  description: "An attempt stops counting even though a quarantine record depends on it."
  scenarios: ["living-worker: a charge is final"]

no-trial-after-a-crash:
  rules: [14, 30]
  description: "A crash with several messages in flight does not start a trial."
  scenarios: ["poison-among-neighbours: charges nobody", "trial: as long as"]

trial-ignored:
  rules: [14, 30]
  description: "Workers keep their full concurrency during a trial."
  scenarios: ["poison-among-neighbours: charges nobody"]

crash-does-not-restart-trial:
  rules: [14]
  description: "A crash during a trial does not restart it."
  scenarios: ["trial: begins it anew"]

trial-one-longer:
  rules: [14]
  description: "The trial lasts one message too long."
  scenarios: ["trial: as long as"]

trial-one-shorter:
  rules: [14]
  description: "The trial ends one message too early."
  scenarios: ["trial: as long as"]

trial-never-advances:
  rules: [14]
  description: "The trial never ends."
  scenarios: ["trial: as long as"]

late-receives-kept:
  rules: [14, 30]
  description: "Messages that arrive after the fleet is paused are processed instead of released."
  scenarios: ["trial: lasts until"]

result-committed-separately:
  rules: [15]
  description: "The job's state and its result are committed in separate transactions."
  scenarios: ["attempts: dies at committing"]

lost-commit-not-checked:
  rules: [15]
  description: "If the reply to `COMMIT` is lost, the worker retries without checking whether it succeeded."
  scenarios: ["attempts: K8"]

finished-job-committed:
  rules: [13, 15, 32]
  description: "A superseded attempt commits a result for a job that has already finished."
  scenarios: ["dead-letters: about to commit", "dead-letters: the reconciler was first"]

deleted-before-commit:
  rules: [16]
  description: "The message is deleted before its job reaches a terminal state."
  scenarios: ["attempts: dies at processing", "attempts: dies at started"]

deleted-before-quarantine:
  rules: [16, 25]
  description: "The message is deleted before its quarantine record is committed."
  scenarios: ["death-at-the-limit: dies once more", "hand-over: refuses writes"]

not-deleted-after-quarantine:
  rules: [16, 25]
  description: "The message stays in the queue after its quarantine record is committed."
  scenarios: ["five-messages: limit: 1"]

write-before-intent:
  rules: [17]
  description: "The external write is sent before its intent is committed."
  scenarios: ["unanswered-write: performs and closes"]

superseded-attempt-records-intent:
  rules: [17]
  description: "A superseded attempt can still record the intent to write."
  scenarios: ["living-worker: does not announce"]

write-repeated-after-crash:
  rules: [17, 18]
  description: "The external write is repeated if the worker crashes after recording its intent."
  scenarios: ["outcome-unknown: after the external request"]

unanswered-write-repeated:
  rules: [18]
  description: "An external write that got no response is repeated."
  scenarios: ["unanswered-write: performs and closes"]

client-retries-write:
  rules: [18]
  description: "The HTTP client silently retries a failed write."
  scenarios: ["unanswered-write: performs and closes", "answers: 500"]

write-retried-in-background:
  rules: [18]
  description: "A write that got no response is retried in the background."
  scenarios: ["answers: in the background"]

reset-means-not-performed:
  rules: [18]
  description: "A connection reset is treated as proof that the write was not performed."
  scenarios: ["unanswered-write: resets", "unanswered-write: performs and closes"]

timeout-means-not-performed:
  rules: [18]
  description: "A timeout is treated as proof that the write was not performed."
  scenarios: ["unanswered-write: performs and hangs"]

bad-gateway-means-not-performed:
  rules: [18]
  description: "Status 502 is treated as not performed."
  scenarios: ["answers: 502 says"]

some-server-errors-not-performed:
  rules: [18]
  description: "Statuses 500 and 504 are treated as not performed."
  scenarios: ["answers: 500 says", "answers: 504 says"]

client-errors-unknown:
  rules: [18]
  description: "Statuses 400 to 428 are treated as unknown outcomes."
  scenarios: ["answers: 404 says", "answers: 422 says"]

conflict-or-redirect-means-performed:
  rules: [18]
  description: "Statuses 302 and 409 are treated as performed."
  scenarios: ["answers: 302 says", "answers: 409 says"]

some-successes-unknown:
  rules: [18]
  description: "Statuses 201 and 204 are treated as unknown outcomes."
  scenarios: ["answers: is a success"]

rejected-write-not-counted:
  rules: [18, 8]
  description: "A rejected write does not count as a failure, so it is retried forever."
  scenarios: ["answers: 404 says"]

unavailable-is-unknown:
  rules: [18, 21]
  description: "Status 503 is treated as an unknown outcome."
  scenarios: ["outage: one message that fails"]

refused-connection-is-unknown:
  rules: [18, 21]
  description: "A refused connection is treated as an unknown outcome."
  scenarios: ["outage: at concurrency one"]

performed-write-repeated:
  rules: [18]
  description: "The next attempt repeats a write that has already succeeded."
  scenarios: ["outside: answered is not repeated"]

late-response-discarded:
  rules: [19]
  description: "A late response to a superseded attempt is not stored as evidence."
  scenarios: ["living-worker: after its external write, is"]

unknown-outcome-labeled-attempt-limit:
  rules: [19, 26]
  description: "An unknown outcome is labeled `attempt limit`."
  scenarios: ["outcome-unknown: after the external request"]

key-not-sent:
  rules: [20]
  description: "The idempotency key is not sent to the external service."
  scenarios: ["outside: is the key"]

random-idempotency-key:
  rules: [20]
  description: "Each request has a random idempotency key instead of the job ID."
  scenarios: ["outside: is the key"]

key-enables-retries:
  rules: [20]
  description: "A failed write is silently retried if it has an idempotency key."
  scenarios: ["outside: permits no repetition", "outside: not asked again"]

failed-probe-ignored:
  rules: [21]
  description: "A failed health probe does not trigger an outage."
  scenarios: ["outage: at concurrency one"]

failures-added-across-dependencies:
  rules: [21]
  description: "Failures of different dependencies count toward the same outage."
  scenarios: ["outage-edges: do not add up"]

success-does-not-reset-failures:
  rules: [21]
  description: "A successful call does not reset the dependency's failure count."
  scenarios: ["outage-edges: successes in between"]

one-message-triggers-outage:
  rules: [21]
  description: "Repeated failures of a single message trigger an outage."
  scenarios: ["outage-edges: again and again"]

outage-one-failure-later:
  rules: [21]
  description: "Declaring an outage takes one failed message too many."
  scenarios: ["outage-edges: three messages"]

outage-one-failure-earlier:
  rules: [21]
  description: "Declaring an outage takes one failed message too few."
  scenarios: ["outage-edges: two messages"]

throttling-is-an-outage:
  rules: [21]
  description: "Status 429 is treated as a dependency failure."
  scenarios: ["outage: throttling"]

throttling-counted:
  rules: [21]
  description: "Status 429 from the external service counts toward the attempt limit."
  scenarios: ["outage: throttling"]

throttled-read-counted:
  rules: [21]
  description: "Status 429 from the document store counts toward the attempt limit."
  scenarios: ["answers: asks for patience"]

malformed-blamed-on-the-store:
  rules: [21, 10]
  description: "A malformed document is treated as a failure of the document store."
  scenarios: ["outage-edges: no parser reads"]

probe-ignores-status:
  rules: [21, 22]
  description: "A health probe accepts any response, including 5xx."
  scenarios: ["several-deaths: the outside is ill"]

outage-failures-counted:
  rules: [22]
  description: "Failures during an outage still count toward the attempt limit."
  scenarios: ["outage: close together are one"]

outage-does-not-pause:
  rules: [22]
  description: "An outage does not pause the fleet."
  scenarios: ["outage: close together are one", "outage: at concurrency one"]

received-while-paused:
  rules: [22, 30]
  description: "Workers receive messages while the fleet is paused."
  scenarios: ["outage: an outage that lasts", "trial: lasts until"]

pause-never-ends:
  rules: [22]
  description: "A pause lasts until an operator ends it, even if the dependency recovers."
  scenarios: ["outage: at concurrency one"]

pause-ends-without-a-probe:
  rules: [22]
  description: "A pause ends without probing the dependency."
  scenarios: ["outage: an outage that lasts"]

probe-writes:
  rules: [22]
  description: "A health probe writes to the external service."
  scenarios: ["outage: at concurrency one"]

no-probe-before-quarantine:
  rules: [22]
  description: "A job at the attempt limit is quarantined without probing the dependency that failed."
  scenarios: ["outage-edges: at the limit"]

several-crashes-ignored:
  rules: [23]
  description: "Several crashes within a short time do not trigger a health check."
  scenarios: ["several-deaths: all dependencies are well"]

one-message-triggers-health-check:
  rules: [23]
  description: "Repeated crashes on a single message trigger a health check."
  scenarios: ["five-messages: limit: 3"]

crashes-always-blamed-on-outage:
  rules: [23]
  description: "After several crashes, the crashes stop counting even if all dependencies are healthy."
  scenarios: ["several-deaths: all dependencies are well"]

outage-crashes-counted:
  rules: [23]
  description: "After several crashes, the crashes still count even if a dependency is down."
  scenarios: ["several-deaths: the outside is ill"]

health-check-skips-external-service:
  rules: [23]
  description: "The health check after several crashes skips the external service."
  scenarios: ["several-deaths: the outside is ill"]

startup-requires-database:
  rules: [24]
  description: "A worker exits if the database is unresponsive at startup."
  scenarios: ["waiting-for-the-database: the worker starts"]

unresponsive-connection-kept:
  rules: [24]
  description: "An unresponsive connection is never removed from the pool."
  scenarios: ["waiting-for-the-database: the publisher gives up", "waiting-for-the-database: the worker gives up"]

aborted-transaction-is-fatal:
  rules: [24]
  description: "A process exits if the database aborts its transaction or is read-only."
  scenarios: ["waiting-for-the-database: stands still", "ill-database: only reads"]

content-reencoded:
  rules: [25]
  description: "The quarantined content is converted to UTF-8 instead of being stored exactly."
  scenarios: ["content: byte for byte"]

content-truncated:
  rules: [25]
  description: "The quarantined content is truncated to 64 bytes."
  scenarios: ["five-messages: limit: 1"]

content-missing-last-byte:
  rules: [25]
  description: "The quarantined content is missing its last byte."
  scenarios: ["content: byte for byte"]

record-omits-body:
  rules: [25]
  description: "The quarantine record omits the message body."
  scenarios: ["five-messages: limit: 1", "foreign: K14"]

last-stage-from-first-attempt:
  rules: [25]
  description: "The quarantine record takes its last stage from the first attempt."
  scenarios: ["content: the last stage"]

record-omits-attempts:
  rules: [25]
  description: "The quarantine record omits the attempts."
  scenarios: ["five-messages: limit: 1"]

record-omits-count:
  rules: [25]
  description: "The quarantine record has a failure count of zero."
  scenarios: ["content: the last stage"]

timeout-labeled-attempt-limit:
  rules: [26]
  description: "A job that timed out is labeled `attempt limit`."
  scenarios: ["attempts: timed out each time"]

replayed-without-a-cause:
  rules: [27]
  description: "A job can be replayed without a recorded cause."
  scenarios: ["operator: needs a recorded cause"]

unknown-outcome-replayed-unresolved:
  rules: [27]
  description: "A job with an unknown outcome can be replayed without `resolve not-done`."
  scenarios: ["operator: found that it was not done"]

replayed-after-done:
  rules: [27]
  description: "A job can be replayed after it was resolved as done."
  scenarios: ["operator: completed without another"]

replayed-twice:
  rules: [27]
  description: "A record can be replayed more than once."
  scenarios: ["operator: needs a recorded cause"]

replay-keeps-the-count:
  rules: [27]
  description: "A replay does not reset the attempt count."
  scenarios: ["operator: needs a recorded cause"]

replayed-automatically:
  rules: [27]
  description: "A quarantined job is replayed automatically."
  scenarios: ["operator: not replayed by itself"]

replay-deletes-record:
  rules: [27]
  description: "A replay deletes the quarantine record."
  scenarios: ["operator: needs a recorded cause", "replay: both records"]

cause-not-stored:
  rules: [27]
  description: "The cause that an operator enters is not stored."
  scenarios: ["operator: needs a recorded cause"]

checked-note-not-stored:
  rules: [27]
  description: "The operator's `--checked` note is not stored."
  scenarios: ["operator: found that it was not done"]

resolve-done-omits-text:
  rules: [27]
  description: "`resolve done` completes the job without its text."
  scenarios: ["operator: completed without another"]

resolve-done-enqueues-job:
  rules: [27]
  description: "`resolve done` also enqueues the job again."
  scenarios: ["operator: completed without another"]

capacity-ignored:
  rules: [28]
  description: "The quarantine capacity is ignored."
  scenarios: ["hand-over: full quarantine"]

capacity-one-more:
  rules: [28]
  description: "Quarantine accepts one record more than its capacity."
  scenarios: ["hand-over: full quarantine"]

capacity-counts-closed-records:
  rules: [28]
  description: "Resolved and replayed records count toward the quarantine capacity."
  scenarios: ["brake-edges: leaves room"]

failed-record-drops-message:
  rules: [28]
  description: "A message is deleted even though its quarantine record could not be written."
  scenarios: ["hand-over: refuses writes"]

failed-record-does-not-stop-fleet:
  rules: [28]
  description: "Workers keep receiving while quarantine records cannot be written."
  scenarios: ["hand-over: refuses writes"]

received-while-stopped:
  rules: [28, 30]
  description: "Workers receive messages while the fleet is stopped."
  scenarios: ["hand-over: full quarantine", "hand-over: refuses writes"]

restart-ends-the-stop:
  rules: [28, 30]
  description: "Restarting a worker resumes a stopped fleet."
  scenarios: ["brake: everything fails"]

no-brake:
  rules: [29]
  description: "The fleet never stops, however many jobs reach the attempt limit."
  scenarios: ["brake: before a restart"]

brake-at-threshold:
  rules: [29]
  description: "The fleet stops when the quarantine rate equals the threshold instead of exceeding it."
  scenarios: ["brake-edges: the share itself"]

brake-after-five-jobs:
  rules: [29]
  description: "The brake applies after five finished jobs instead of ten."
  scenarios: ["brake: before a restart"]

brake-after-eleven-jobs:
  rules: [29]
  description: "The brake applies after eleven finished jobs instead of ten."
  scenarios: ["brake: before a restart"]

brake-on-every-label:
  rules: [29]
  description: "The brake also applies to other labels, such as `undecodable`."
  scenarios: ["brake-edges: other labels"]

timeouts-bypass-brake:
  rules: [29]
  description: "A job that timed out is quarantined even if the quarantine rate is too high."
  scenarios: ["brake-edges: timed out is braked"]

brake-ignores-timeouts:
  rules: [29]
  description: "Jobs that timed out do not count toward the quarantine rate."
  scenarios: ["brake-edges: timed out is braked"]

window-too-wide:
  rules: [29]
  description: "The quarantine rate covers the last 500 jobs instead of 50."
  scenarios: ["brake-edges: last fifty"]

window-too-narrow:
  rules: [29]
  description: "The quarantine rate covers the last 20 jobs instead of 50."
  scenarios: ["brake-edges: last fifty"]

resume-keeps-the-window:
  rules: [29, 30]
  description: "`operator resume` does not reset the window for the quarantine rate."
  scenarios: ["brake-edges: the share itself"]

brake-ignores-resume:
  rules: [29]
  description: "The quarantine rate includes jobs that finished before the last resume."
  scenarios: ["brake-edges: the share itself"]

resume-ends-the-trial:
  rules: [30]
  description: "`operator resume` ends a trial."
  scenarios: ["trial: as long as"]

pause-ends-the-trial:
  rules: [30]
  description: "`operator pause` ends a trial."
  scenarios: ["trial: as long as"]

pause-advances-the-trial:
  rules: [30]
  description: "Messages that finish during a pause count toward the trial."
  scenarios: ["trial: during a pause"]

operator-pause-ends-automatically:
  rules: [30]
  description: "Workers end a pause that an operator requested."
  scenarios: ["trial: lasts until"]

paused-overrides-stopped:
  rules: [30]
  description: "A fleet that is both stopped and paused is reported as paused."
  scenarios: ["brake-edges: the share itself"]

no-redrive-warning:
  rules: [31]
  description: "The worker does not warn if `maxReceiveCount` is too low."
  scenarios: ["shutdown: with too few"]

warning-omits-quarantine-receive:
  rules: [31]
  description: "The `maxReceiveCount` check omits the receive that quarantines the job."
  scenarios: ["shutdown: with too few"]

finished-job-failed:
  rules: [32]
  description: "The reconciler marks a finished job as failed."
  scenarios: ["dead-letters: K16"]

running-job-failed:
  rules: [32]
  description: "The reconciler marks a job as failed while a live worker can still commit it."
  scenarios: ["dead-letters: the reconciler waits"]

unknown-outcome-failed:
  rules: [32]
  description: "The reconciler marks a job with an unknown outcome as failed."
  scenarios: ["dead-letters: an intent without"]

failure-omits-attempts:
  rules: [32]
  description: "The failure record omits the job's attempts."
  scenarios: ["dead-letters: pending until it is"]

never-attempted-not-reported:
  rules: [32]
  description: "A failed job without attempts is not reported as `never attempted`."
  scenarios: ["dead-letters: never attempted"]

failure-omits-last-error:
  rules: [32]
  description: "The failure summary omits the last error."
  scenarios: ["client: last error"]

finished-dead-letter-not-deleted:
  rules: [32]
  description: "The dead letter of a finished job is not deleted."
  scenarios: ["dead-letters: K16"]

dead-letter-deleted-first:
  rules: [32, 16]
  description: "A dead letter is deleted before its job reaches a terminal state."
  scenarios: ["dead-letters: the reconciler dies at"]

receives-after-sigterm:
  rules: [33]
  description: "The worker starts new receives after SIGTERM."
  scenarios: ["shutdown: nothing in hand"]

worker-exits-with-error:
  rules: [33]
  description: "The worker exits with code 1 after SIGTERM."
  scenarios: ["shutdown: nothing in hand"]

shutdown-abandons-work:
  rules: [33]
  description: "Work in flight is abandoned on SIGTERM."
  scenarios: ["shutdown: is finished inside"]

shutdown-does-not-release:
  rules: [33]
  description: "Unfinished messages are not released when the grace period ends."
  scenarios: ["shutdown: is given back"]

late-response-accepted:
  rules: [19]
  description: "A late response to a superseded attempt is recorded as the outcome of the write."
  scenarios: ["living-worker: after its external write, is"]

revival-not-recorded:
  rules: [13, 25]
  description: "No evidence is stored when a worker that was presumed dead turns out to be alive."
  scenarios: ["living-worker: a charge is final"]

health-check-after-two-crashes:
  rules: [23]
  description: "Two crashes trigger a health check instead of three."
  scenarios: ["several-deaths: two are no reason"]

health-check-after-four-crashes:
  rules: [23]
  description: "It takes four crashes to trigger a health check instead of three."
  scenarios: ["several-deaths: the outside is ill"]

failure-has-wrong-receive-count:
  rules: [32]
  description: "The failure record always has a receive count of 1."
  scenarios: ["dead-letters: pending until it is"]

record-omits-outcomes:
  rules: [25]
  description: "The quarantine record omits how each attempt ended."
  scenarios: ["content: the last stage"]

restart-ends-the-trial:
  rules: [30, 14]
  description: "Restarting a worker ends a trial."
  scenarios: ["trial: as long as"]

restart-ends-the-pause:
  rules: [30]
  description: "Restarting a worker ends an operator's pause."
  scenarios: ["trial: lasts until"]

publisher-exits-with-error:
  rules: [33]
  description: "The publisher exits with code 1 after SIGTERM."
  scenarios: ["shutdown: a publisher with nothing"]

status-counts-closed-records:
  rules: [30, 28]
  description: "`operator status` counts resolved and replayed records as in quarantine."
  scenarios: ["operator: the status tells"]

status-counts-finished-jobs:
  rules: [30, 3]
  description: "`operator status` counts finished jobs as pending."
  scenarios: ["operator: the status tells"]

status-counts-dead-workers:
  rules: [30, 12]
  description: "`operator status` counts dead workers as alive."
  scenarios: ["operator: the status tells"]

brake-counts-unknown-outcomes:
  rules: [29]
  description: "Unknown outcomes count toward the quarantine rate."
  scenarios: ["brake-edges: unknown outcomes do not"]

# Other ways to break the same rules.
transient-failure-resets-rejections:
  rules: [5]
  description: "A transient send failure resets the row's rejection count."
  scenarios: ["publishing: in between takes no refusal back"]

transient-failure-counted-as-rejection:
  rules: [5]
  description: "A transient send failure increments the row's rejection count."
  scenarios: ["publishing: is no refusal"]

unsendable-counts-as-unsent:
  rules: [6]
  description: "Unsendable rows are counted as unsent."
  scenarios: ["publishing: can never be sent"]

lag-reported-early:
  rules: [6]
  description: "The outbox is reported as lagging at a quarter of the threshold."
  scenarios: ["publishing: before its time"]

attempts-numbered-globally:
  rules: [7, 9]
  description: "Attempts are numbered across all messages instead of per message."
  scenarios: ["five-messages: limit: 3"]

closed-attempt-overwritten:
  rules: [13, 16]
  description: "A late worker overwrites the outcome of an attempt that was already closed."
  scenarios: ["living-worker: is superseded, and wakes", "living-worker: a charge is final"]

step-back-counted:
  rules: [9, 21]
  description: "A step-back counts toward the attempt limit."
  scenarios: ["redelivery: after its commit", "outage-edges: at the limit"]

constant-retry-backoff:
  rules: [11]
  description: "The delay between attempts does not increase."
  scenarios: ["by-hand: twice as long"]

deferred-quarantine-without-backoff:
  rules: [25]
  description: "If the document cannot be read for quarantine, the worker retries without a delay."
  scenarios: ["hand-over: cannot be read"]

message-that-stops-the-fleet-dropped:
  rules: [28]
  description: "The message that causes the fleet to stop is deleted."
  scenarios: ["hand-over: a full quarantine", "brake: everything fails"]

last-stage-from-another-job:
  rules: [25]
  description: "The quarantine record takes its last stage from another job."
  scenarios: ["content: the last stage", "five-messages: poison"]

record-includes-other-jobs:
  rules: [25]
  description: "The quarantine record includes the attempts of all jobs."
  scenarios: ["five-messages: limit: 3"]

# Off-by-one errors and other subtle bugs.
key-forgotten-when-finished:
  rules: [2]
  description: "An idempotency key no longer finds its job after the job finishes."
  scenarios: ["submission: never learned of it"]

success-reported-early:
  rules: [3]
  description: "The API reports `succeeded` before the result is committed."
  scenarios: ["attempts: told of no result before"]

failure-reported-early:
  rules: [3, 32]
  description: "The API reports `failed` after one failed attempt, while the job is still pending."
  scenarios: ["dead-letters: pending until it is"]

all-unsent-rows-marked:
  rules: [4]
  description: "Marking one row as delivered marks all unsent rows."
  scenarios: ["publishing: was down", "publishing: dies after each acceptance"]

delivered-row-stays-unsent:
  rules: [4]
  description: "A row is never marked as delivered."
  scenarios: ["publishing: was down"]

unsendable-after-two-rejections:
  rules: [5]
  description: "A row becomes unsendable after two rejections instead of three."
  scenarios: ["publishing: can never be sent"]

unsendable-after-four-rejections:
  rules: [5]
  description: "A row becomes unsendable after four rejections instead of three."
  scenarios: ["publishing: can never be sent"]

unsendable-after-ten-failures:
  rules: [5]
  description: "A row becomes unsendable after ten transient failures."
  scenarios: ["publishing: refuses for a while"]

constant-send-backoff:
  rules: [5]
  description: "The delay between sends does not increase."
  scenarios: ["publishing: without a pause"]

age-in-milliseconds:
  rules: [6]
  description: "The backlog age is reported in milliseconds instead of seconds."
  scenarios: ["publishing: before its time"]

jobless-attempt-left-open:
  rules: [7, 9]
  description: "The attempt stays open after a message without a job is quarantined."
  scenarios: ["foreign: K14"]

success-counted:
  rules: [8]
  description: "A successful attempt counts toward the attempt limit."
  scenarios: ["attempts: told of no result before", "redelivery: after its commit"]

shutdown-release-counted:
  rules: [8, 33]
  description: "An attempt that is released during shutdown counts toward the attempt limit."
  scenarios: ["shutdown: is given back"]

crashes-and-errors-counted-separately:
  rules: [8]
  description: "Crashes and handled errors count toward separate limits."
  scenarios: ["attempts: deaths and failures add up"]

unknown-job-retried:
  rules: [9]
  description: "A message for an unknown job is retried until it reaches the dead-letter queue."
  scenarios: ["foreign: job does not exist"]

undecodable-labeled-unknown-job:
  rules: [9, 26]
  description: "An undecodable message is labeled `unknown job`."
  scenarios: ["foreign: K14"]

extended-too-late:
  rules: [11]
  description: "The visibility timeout is extended only after it has expired."
  scenarios: ["visibility: takes longer than"]

extended-past-the-deadline:
  rules: [11]
  description: "The visibility timeout is still extended after the job's deadline."
  scenarios: ["visibility: longer than its deadline"]

deadline-cancels-write:
  rules: [11, 18]
  description: "The job deadline cancels an attempt that is waiting for the external service."
  scenarios: ["outside: after the deadline"]

database-restart-kills-workers:
  rules: [13]
  description: "After a database restart, all workers are declared dead."
  prepares: true
  scenarios: ["waiting-for-the-database: has killed nobody"]

trial-after-every-crash:
  rules: [14]
  description: "A crash with only one message in flight also starts a trial."
  scenarios: ["attempt-recorded-first: just after"]

trial-allows-two-messages:
  rules: [14]
  description: "Workers take two messages at a time during a trial."
  scenarios: ["poison-among-neighbours: charges nobody"]

superseded-deletes-the-message:
  rules: [16, 13]
  description: "A superseded attempt deletes the message."
  scenarios: ["living-worker: does not announce"]

status-ranges-too-wide:
  rules: [18]
  description: "Status 300 is treated as a success, and 500 as a rejection."
  scenarios: ["answers: 300 says", "answers: 500 says"]

status-ranges-too-narrow:
  rules: [18]
  description: "Statuses 299, 428, 430 and 499 are treated as unknown outcomes."
  scenarios: ["answers: 299 is a success", "answers: 428 says", "answers: 499 says"]

rare-server-errors-not-performed:
  rules: [18]
  description: "Statuses 501 and 505 to 599 are treated as not performed."
  scenarios: ["answers: 501 says", "answers: 505 says", "answers: 599 says"]

client-retries-unperformed-write:
  rules: [18]
  description: "The HTTP client silently retries a write that the service reports as not performed."
  scenarios: ["outage-edges: again and again"]

no-response-not-a-dependency-failure:
  rules: [21]
  description: "A write that gets no response does not count as a failure of the external service."
  scenarios: ["outage-edges: is never answered"]

wrong-dependency-probed:
  rules: [21, 22]
  description: "After a failure, the worker probes the wrong dependency."
  scenarios: ["outage: at concurrency one"]

success-resets-all-dependencies:
  rules: [21]
  description: "A successful call to one dependency resets the failures of all dependencies."
  scenarios: ["outage: against the outside close"]

missing-document-blamed-on-the-store:
  rules: [21]
  description: "A missing document is treated as a failure of the document store."
  scenarios: ["outage-edges: what the document-store refuses"]

rejection-blamed-on-the-service:
  rules: [21]
  description: "A rejected write is treated as a failure of the external service."
  scenarios: ["outage-edges: what the outside refuses"]

outage-excuses-unrelated-failures:
  rules: [22]
  description: "After an outage, failures unrelated to that dependency also stop counting."
  scenarios: ["outage-edges: takes back nothing"]

outage-excuses-earlier-failures:
  rules: [22]
  description: "After an outage, failures from before the dependency's last success also stop counting."
  scenarios: ["outage-edges: takes back nothing"]

outage-excuses-only-last-failure:
  rules: [22]
  description: "After an outage, only the most recent failure stops counting."
  scenarios: ["outage: close together are one"]

serialization-failure-is-fatal:
  rules: [24]
  description: "A process exits after a serialization failure."
  scenarios: ["waiting-for-the-database: with 40001"]

connection-limit-is-fatal:
  rules: [24]
  description: "A process exits if the database has no free connections."
  scenarios: ["waiting-for-the-database: with 53300"]

database-shutdown-is-fatal:
  rules: [24]
  description: "A process exits if the database cancels a statement or shuts down."
  scenarios: ["waiting-for-the-database: with 57014"]

quarantined-without-next-receive:
  rules: [25]
  description: "A job is quarantined right after its last failure instead of on the next receive."
  scenarios: ["attempts: temporary read failure"]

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
  scenarios: ["attempts: deaths and failures add up", "client: told as such"]

resolved-twice:
  rules: [27]
  description: "A record can be resolved more than once."
  scenarios: ["operator: found that it was not done"]

resolved-after-replay:
  rules: [27]
  description: "A record can be resolved after it was replayed."
  scenarios: ["operator: needs a recorded cause"]

replayed-records-not-listed:
  rules: [27]
  description: "`operator list` omits replayed records."
  scenarios: ["operator: needs a recorded cause"]

replay-sends-two-messages:
  rules: [27]
  description: "A replay enqueues the job twice."
  scenarios: ["operator: needs a recorded cause"]

replay-deletes-attempts:
  rules: [27]
  description: "A replay deletes the job's earlier attempts."
  scenarios: ["operator: needs a recorded cause"]

operator-actions-not-logged:
  rules: [27]
  description: "Operator commands are not recorded in the audit log."
  scenarios: ["operator: needs a recorded cause", "operator: found that it was not done"]

capacity-one-less:
  rules: [28]
  description: "Quarantine accepts one record fewer than its capacity."
  scenarios: ["hand-over: full quarantine"]

brake-after-nine-jobs:
  rules: [29]
  description: "The brake applies after nine finished jobs instead of ten."
  scenarios: ["brake: before a restart"]

window-one-wider:
  rules: [29]
  description: "The quarantine rate covers the last 51 jobs instead of 50."
  scenarios: ["brake-edges: last fifty"]

window-one-narrower:
  rules: [29]
  description: "The quarantine rate covers the last 49 jobs instead of 50."
  scenarios: ["brake-edges: last fifty"]

trial-overrides-paused:
  rules: [30]
  description: "A fleet that is paused during a trial is reported as `trial`."
  scenarios: ["trial: as long as"]

trial-ignores-pause:
  rules: [30]
  description: "Workers take messages during a pause if a trial is running."
  scenarios: ["trial: during a pause"]

status-omits-reason:
  rules: [30]
  description: "`operator status` omits why the fleet is paused or stopped."
  scenarios: ["brake-edges: the share itself", "trial: as long as"]

warning-omits-extra-receives:
  rules: [31]
  description: "The `maxReceiveCount` check omits the expected extra receives."
  scenarios: ["shutdown: too few is told"]

failure-reports-first-error:
  rules: [32]
  description: "The failure summary has the first error instead of the last."
  scenarios: ["client: the last is told"]

open-dead-letter-deleted:
  rules: [32]
  description: "A dead letter is deleted while a worker can still commit its job."
  scenarios: ["dead-letters: the reconciler waits"]

open-dead-letter-rechecked-at-once:
  rules: [32]
  description: "The reconciler rechecks a running job's dead letter without a delay."
  scenarios: ["dead-letters: the reconciler waits"]

no-grace-period:
  rules: [33]
  description: "Work in flight is released immediately on SIGTERM."
  scenarios: ["shutdown: is finished inside"]

unlimited-grace-period:
  rules: [33]
  description: "Work in flight continues past the grace period after SIGTERM."
  scenarios: ["shutdown: is given back"]

reconciler-exits-with-error:
  rules: [33]
  description: "The reconciler exits with code 1 after SIGTERM."
  scenarios: ["dead-letters: runs as a process"]

# Bugs in less common code paths.
oversized-row-retried-forever:
  rules: [5]
  description: "A row that is too large for the queue is retried forever."
  scenarios: ["publishing: in between takes no refusal back"]

rejected-entry-retried-forever:
  rules: [5]
  description: "A batch entry that is permanently rejected is retried forever."
  scenarios: ["batches: refuses its entry"]

age-includes-unsendable-rows:
  rules: [6]
  description: "The backlog age includes unsendable rows, so the outbox lags forever."
  scenarios: ["publishing: can never be sent"]

failed-job-started-again:
  rules: [7, 32]
  description: "A duplicate message restarts a failed job."
  scenarios: ["dead-letters: pending until it is"]

quarantined-job-failed:
  rules: [32, 27]
  description: "The reconciler marks a quarantined job as failed."
  scenarios: ["client: told as such"]

one-batch-reconciled:
  rules: [32]
  description: "`operator reconcile` stops after its first batch."
  scenarios: ["dead-letters: K16"]

no-backoff-when-throttled:
  rules: [21, 11]
  description: "A throttled message is released without a delay."
  scenarios: ["visibility: followed by the pause too"]

no-backoff-after-dependency-failure:
  rules: [11]
  description: "A message is released without a delay after a dependency failure."
  scenarios: ["visibility: followed by the pause too"]

read-timeout-blamed-on-document:
  rules: [21, 10]
  description: "A read timeout is blamed on the document instead of the store."
  scenarios: ["outage-edges: store that swallows"]

read-reset-blamed-on-document:
  rules: [21, 10]
  description: "A connection reset during a read is blamed on the document instead of the store."
  scenarios: ["outage-edges: store that resets"]

receive-recorded-twice:
  rules: [7]
  description: "Retrying the insert for one receive creates a second attempt."
  scenarios: ["attempts: whose answer is lost is taken once"]

intent-not-idempotent:
  rules: [17]
  description: "An attempt cannot record its intent again after the first reply is lost."
  scenarios: ["attempts: whose answer is lost is taken once"]

outage-replaces-operator-pause:
  rules: [30, 22]
  description: "An outage replaces an operator's pause, so the fleet resumes when the outage ends."
  scenarios: ["outage: comes and goes"]

recovery-ends-the-trial:
  rules: [30]
  description: "A trial ends when the fleet recovers from an outage."
  scenarios: ["trial: an outage keeps"]

old-crashes-trigger-health-check:
  rules: [23]
  description: "Crashes that already triggered a health check can trigger another."
  scenarios: ["several-deaths: all dependencies are well"]

crash-window-ignored:
  rules: [23]
  description: "Crashes trigger a health check even if they are far apart."
  scenarios: ["several-deaths: not close together"]

health-check-skips-document-store:
  rules: [23]
  description: "The health check after several crashes skips the document store."
  scenarios: ["several-deaths: the document-store is ill"]

record-omits-errors:
  rules: [25]
  description: "The quarantine record omits the error of each attempt."
  scenarios: ["content: byte for byte"]

content-only-at-attempt-limit:
  rules: [25]
  description: "The document is stored only in records labeled `attempt limit`."
  scenarios: ["outcome-unknown: after the external request"]

resolve-done-drops-note:
  rules: [27]
  description: "The `--checked` note of `resolve done` is not stored."
  scenarios: ["operator: completed without another"]

resolution-replaces-cause:
  rules: [27]
  description: "After `resolve not-done`, a job can be replayed without a recorded cause."
  scenarios: ["operator: found that it was not done"]

capacity-counts-replayed-records:
  rules: [28]
  description: "Replayed records count toward the quarantine capacity."
  scenarios: ["replay: both records"]

replay-repeats-write:
  rules: [18, 27]
  description: "A replay repeats an external write that has already succeeded."
  scenarios: ["replay: does not repeat"]

undecodable-bypasses-capacity:
  rules: [28]
  description: "A full quarantine still accepts undecodable messages."
  scenarios: ["foreign: a full quarantine"]
