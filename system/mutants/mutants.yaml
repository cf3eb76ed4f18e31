# The mutants of the document service. Their code is in mutants/patches/; see mutants/README.md.
#   rules:     the rules in docs/rules.md that the mutant breaks
#   what:      a description for reports
#   scenarios: the scenarios that should catch it, as `FEATURE: PART OF THE SCENARIO NAME`

answered-before-durable:
  rules: [1]
  what: "The API names a job before its transaction is durable."
  scenarios: ["submission: K10 a", "submission: K10 b"]

outbox-row-apart:
  rules: [1]
  what: "The job and its outbox row are made durable one after the other."
  scenarios: ["submission: K10 b", "submission: K10 c"]

same-key-new-job:
  rules: [2]
  what: "A key does not find the job that it made before."
  scenarios: ["submission: K10 a", "submission: the network repeats"]

loser-of-a-race-is-refused:
  rules: [2]
  what: "The losers of a race under one key get a server error."
  scenarios: ["submission: K10 a"]

content-under-a-key-not-compared:
  rules: [2]
  what: "Other content under a known key is taken for the same request."
  scenarios: ["submission: K10 d"]

order-of-members-matters:
  rules: [2]
  what: "The same JSON in another order counts as other content."
  scenarios: ["submission: K10 e"]

other-content-is-a-server-error:
  rules: [2]
  what: "Other content under a known key is answered 500."
  scenarios: ["submission: K10 d"]

succeeded-told-late:
  rules: [3]
  what: "The API says pending for seconds after the result is durable."
  scenarios: ["attempts: the client reads", "client: whole text"]

label-not-told:
  rules: [3, 26]
  what: "A quarantined job is told without its label."
  scenarios: ["client: told as such"]

text-not-told:
  rules: [3]
  what: "A finished job is told without its text."
  scenarios: ["client: whole text"]

text-told-in-part:
  rules: [3]
  what: "A finished job is told with the beginning of its text."
  scenarios: ["client: whole text"]

error-not-told:
  rules: [3, 32]
  what: "A failed job is told without its error."
  scenarios: ["client: last error"]

metadata-lost:
  rules: [3]
  what: "What the client sent along is not told."
  scenarios: ["client: whole text"]

failed-told-as-pending:
  rules: [3, 32]
  what: "A failed job is told as pending."
  scenarios: ["client: last error"]

quarantined-told-as-failed:
  rules: [3, 26]
  what: "A quarantined job is told as failed."
  scenarios: ["client: told as such"]

text-invented:
  rules: [15]
  what: "The result says what the document does not."
  scenarios: ["client: whole text", "client: pages"]

text-without-its-end:
  rules: [15]
  what: "The result is cut."
  scenarios: ["client: whole text"]

marked-before-sent:
  rules: [4]
  what: "A row is marked delivered before the queue has it."
  scenarios: ["publishing: dies after each acceptance", "publishing: refuses for a while"]

batch-marked-as-a-whole:
  rules: [4]
  what: "One accepted entry marks its whole batch."
  scenarios: ["publishing: entry by entry"]

publishers-share-rows:
  rules: [4]
  what: "Two publishers read the same rows."
  scenarios: ["publishing: two publishers share"]

rows-behind-a-mark-forgotten:
  rules: [4]
  what: "Rows that become durable after a later one are never read."
  scenarios: ["publishing: durable after a later one"]

each-row-sent-twice:
  rules: [4]
  what: "Every row is sent twice."
  scenarios: ["publishing: two publishers share", "batches: refuses its batch"]

refused-row-marked-delivered:
  rules: [4, 5]
  what: "A row that the queue refuses is marked delivered."
  scenarios: ["publishing: can never be sent"]

refused-once-is-unsendable:
  rules: [5]
  what: "One refusal sets a row aside."
  scenarios: ["publishing: can never be sent"]

refused-for-ever:
  rules: [5]
  what: "A refused row is tried for ever."
  scenarios: ["publishing: can never be sent"]

passing-failure-is-a-refusal:
  rules: [5]
  what: "A queue that is ill sets rows aside."
  scenarios: ["publishing: refuses for a while"]

no-pause-between-sends:
  rules: [5]
  what: "A send that failed is repeated at once."
  scenarios: ["publishing: without a pause"]

failing-row-blocks-its-neighbours:
  rules: [5]
  what: "A row that fails holds up those behind it."
  scenarios: ["publishing: blocks nobody"]

refused-row-condemns-its-batch:
  rules: [5]
  what: "A batch that is refused for one row sets all its rows aside."
  scenarios: ["batches: refuses its batch"]

age-of-the-newest-row:
  rules: [6]
  what: "The age of the outbox is that of its newest row."
  scenarios: ["publishing: the outbox lags"]

age-of-every-row:
  rules: [6]
  what: "The age of the outbox is that of rows sent long ago."
  scenarios: ["publishing: the outbox lags"]

unsent-counts-every-row:
  rules: [6]
  what: "Delivered rows count as unsent."
  scenarios: ["publishing: was down"]

unsendable-not-counted:
  rules: [6]
  what: "Unsendable rows are not told."
  scenarios: ["publishing: can never be sent"]

read-before-recorded:
  rules: [7]
  what: "A body is read before its attempt is durable."
  scenarios: ["unread-bodies: a foreign body"]

unread-body-read-again:
  rules: [7, 25]
  what: "A body that killed its reader at the limit is read once more."
  scenarios: ["unread-bodies: a foreign body"]

unread-body-read-by-the-reconciler:
  rules: [7, 32]
  what: "The reconciler reads a body that killed a worker."
  scenarios: ["unread-bodies: not read by the reconciler"]

row-means-duplicate:
  rules: [7]
  what: "A row without a result is taken for a finished job (K1)."
  scenarios: ["attempts: K1"]

finished-job-started-again:
  rules: [7]
  what: "A duplicate of a finished job is worked on."
  scenarios: ["attempts: a duplicate of a finished"]

duplicate-not-deleted:
  rules: [7, 16]
  what: "A duplicate of a finished job is never deleted."
  scenarios: ["attempts: a duplicate of a finished"]

living-owner-ignored:
  rules: [7]
  what: "A job is started although a living owner has it in hand."
  scenarios: ["attempts: delivered twice"]

message-of-a-living-owner-deleted:
  rules: [7]
  what: "The message of a living owner is deleted."
  scenarios: ["attempts: delivered twice"]

message-of-a-living-owner-released:
  rules: [7]
  what: "The message of a living owner is let go at once, again and again."
  scenarios: ["attempts: delivered twice"]

requested-stop-charged:
  rules: [8, 33]
  what: "A death after a requested stop is charged."
  scenarios: ["shutdown: deploys use up no"]

stop-recorded-at-the-end:
  rules: [8, 33]
  what: "The request to stop becomes durable after the work."
  scenarios: ["shutdown: inside the grace$"]

neighbours-charged:
  rules: [8, 14]
  what: "Everybody in hand at a death is charged."
  scenarios: ["poison-among-neighbours: charges nobody"]

death-not-charged:
  rules: [8, 14]
  what: "A death with one message in hand is charged to nobody."
  scenarios: ["five-messages: killed each time"]

counted-for-each-copy:
  rules: [8]
  what: "Failures count for each copy by itself."
  scenarios: ["content: whichever copy"]

malformed-not-counted:
  rules: [8, 10]
  what: "A malformed document is tried for ever."
  scenarios: ["attempts: temporary read failure"]

time-outs-not-counted:
  rules: [8, 11]
  what: "An attempt that timed out is not counted."
  scenarios: ["attempts: timed out each time"]

limit-one-later:
  rules: [8, 25]
  what: "One attempt more than the limit."
  scenarios: ["five-messages: limit: 3", "attempts: timed out each time"]

limit-one-earlier:
  rules: [8, 25]
  what: "One attempt less than the limit."
  scenarios: ["five-messages: limit: 3"]

undecodable-dropped:
  rules: [9]
  what: "A body that cannot be decoded is deleted without a record."
  scenarios: ["foreign: K14"]

undecodable-tried-again:
  rules: [9]
  what: "A body that cannot be decoded is tried until the queue gives it up."
  scenarios: ["foreign: K14"]

foreign-body-kills-the-worker:
  rules: [9]
  what: "A body that cannot be decoded ends the process."
  scenarios: ["foreign: K14"]

unknown-job-called-undecodable:
  rules: [9, 26]
  what: "A message of no job is labelled undecodable."
  scenarios: ["foreign: job does not exist"]

unknown-job-dropped:
  rules: [9]
  what: "A message of no job is deleted without a record."
  scenarios: ["foreign: job does not exist"]

malformed-given-up-at-once:
  rules: [10]
  what: "A malformed document is given up at its first failure."
  scenarios: ["attempts: temporary read failure"]

malformed-has-an-empty-text:
  rules: [10]
  what: "A malformed document has the empty text."
  scenarios: ["attempts: temporary read failure"]

read-failure-is-the-messages:
  rules: [10, 21]
  what: "A document store that is ill is the message's failure."
  scenarios: ["outage: close together are one"]

extended-after-the-end:
  rules: [11]
  what: "Visibility is extended after the delete or the release."
  scenarios: ["visibility: the pause that was configured"]

never-extended:
  rules: [11]
  what: "Visibility is never extended."
  scenarios: ["visibility: takes longer than"]

swallowed-extension-awaited:
  rules: [11]
  what: "One extension that is not answered costs the visibility."
  scenarios: ["visibility: swallows"]

deadline-ignored:
  rules: [11]
  what: "A job may take for ever."
  scenarios: ["attempts: timed out each time"]

no-pause-between-attempts:
  rules: [11]
  what: "A failed message comes back at once."
  scenarios: ["visibility: the pause that was configured"]

pause-between-attempts-too-long:
  rules: [11]
  what: "A failed message is hidden for a quarter of an hour."
  scenarios: ["visibility: the pause that was configured"]

stop-hides-for-hours:
  rules: [11, 33]
  what: "What is given back at SIGTERM stays hidden for ten hours."
  scenarios: ["shutdown: is given back"]

receive-hides-for-hours:
  rules: [11]
  what: "A receive hides its message for twelve hours."
  scenarios: ["attempts: dies at"]

the-dead-known-by-lease-alone:
  rules: [12]
  what: "A crash is known only when the lease is over."
  prepares: true
  scenarios: ["attempts: K1"]

standing-still-is-being-alive:
  rules: [12]
  what: "Whoever stands still counts as alive for ever."
  prepares: true
  scenarios: ["by-hand: a worker that stands still for good", "living-worker: stops while it processes"]

all-judged-dead-after-an-outage:
  rules: [12, 13]
  what: "Whoever wakes first judges all the others."
  prepares: true
  scenarios: ["living-worker: cut off from the database"]

charge-never-reversed:
  rules: [13]
  what: "A worker that comes back stays charged."
  scenarios: ["living-worker: is charging its death", "living-worker: taken back in between"]

final-charge-reversed:
  rules: [13]
  what: "A charge that a record rests on is taken back."
  scenarios: ["living-worker: a charge is final"]

no-trial-after-a-crash:
  rules: [14, 30]
  what: "A crash with several in hand changes nothing."
  scenarios: ["poison-among-neighbours: charges nobody", "trial: as long as"]

trial-takes-as-many-as-before:
  rules: [14, 30]
  what: "On trial as many are taken as before."
  scenarios: ["poison-among-neighbours: charges nobody"]

crash-goes-on-with-the-trial:
  rules: [14]
  what: "A crash during the trial does not begin it anew."
  scenarios: ["trial: begins it anew"]

trial-one-longer:
  rules: [14]
  what: "The trial takes one message more."
  scenarios: ["trial: as long as"]

trial-one-shorter:
  rules: [14]
  what: "The trial takes one message less."
  scenarios: ["trial: as long as"]

trial-never-advances:
  rules: [14]
  what: "The trial never ends."
  scenarios: ["trial: as long as"]

late-receives-kept:
  rules: [14, 30]
  what: "What a receive brought after the fleet was paused is kept."
  scenarios: ["trial: lasts until"]

result-apart-from-its-job:
  rules: [15]
  what: "The job's state and its result are made durable one after the other."
  scenarios: ["attempts: dies at committing"]

lost-commit-not-looked-up:
  rules: [15]
  what: "A COMMIT whose answer was lost is repeated unseen."
  scenarios: ["attempts: K8"]

ended-job-committed:
  rules: [13, 15, 32]
  what: "A superseded attempt saves its result for a job that ended otherwise."
  scenarios: ["dead-letters: about to commit", "dead-letters: the reconciler was first"]

deleted-before-its-end:
  rules: [16]
  what: "The message is deleted before its job has an end."
  scenarios: ["attempts: dies at processing", "attempts: dies at started"]

deleted-before-its-record:
  rules: [16, 25]
  what: "The message is deleted before the quarantine record is durable."
  scenarios: ["death-at-the-limit: dies once more", "hand-over: refuses writes"]

not-deleted-after-its-record:
  rules: [16, 25]
  what: "The message stays in the queue after its record is durable."
  scenarios: ["five-messages: limit: 1"]

asked-before-its-intent:
  rules: [17]
  what: "The request leaves before its intent is durable."
  scenarios: ["unanswered-write: performs and closes"]

intent-of-the-superseded:
  rules: [17]
  what: "A superseded attempt announces its write."
  scenarios: ["living-worker: does not announce"]

intent-of-the-dead-repeated:
  rules: [17, 18]
  what: "An intent whose owner died is repeated."
  scenarios: ["outcome-unknown: after the outside request"]

unanswered-write-repeated:
  rules: [18]
  what: "A write without an answer is repeated."
  scenarios: ["unanswered-write: performs and closes"]

hidden-repetition:
  rules: [18]
  what: "The client repeats a write that failed."
  scenarios: ["unanswered-write: performs and closes", "answers: 500"]

written-again-later:
  rules: [18]
  what: "A write without an answer is repeated in the background."
  scenarios: ["answers: in the background"]

reset-means-not-performed:
  rules: [18]
  what: "A reset connection counts as not performed."
  scenarios: ["unanswered-write: resets", "unanswered-write: performs and closes"]

time-out-means-not-performed:
  rules: [18]
  what: "A time-out counts as not performed."
  scenarios: ["unanswered-write: performs and hangs"]

bad-gateway-means-not-performed:
  rules: [18]
  what: "502 counts as not performed."
  scenarios: ["answers: 502 says"]

some-server-errors-not-performed:
  rules: [18]
  what: "500 and 504 count as not performed."
  scenarios: ["answers: 500 says", "answers: 504 says"]

other-refusals-unknown:
  rules: [18]
  what: "400 to 428 count as unknown."
  scenarios: ["answers: 404 says", "answers: 422 says"]

conflict-or-redirect-means-performed:
  rules: [18]
  what: "302 and 409 count as performed."
  scenarios: ["answers: 302 says", "answers: 409 says"]

only-some-successes-known:
  rules: [18]
  what: "201 and 204 count as unknown."
  scenarios: ["answers: is a success"]

refused-write-not-counted:
  rules: [18, 8]
  what: "A refused write is tried for ever."
  scenarios: ["answers: 404 says"]

unavailable-is-unknown:
  rules: [18, 21]
  what: "503 counts as unknown."
  scenarios: ["outage: one message that fails"]

refused-connection-is-unknown:
  rules: [18, 21]
  what: "A refused connection counts as unknown."
  scenarios: ["outage: at concurrency one"]

answered-write-repeated:
  rules: [18]
  what: "A write that was answered is repeated by the next attempt."
  scenarios: ["outside: answered is not repeated"]

late-answer-forgotten:
  rules: [19]
  what: "What a superseded attempt learned is not kept."
  scenarios: ["living-worker: after its outside write, is"]

unknown-outcome-called-attempt-limit:
  rules: [19, 26]
  what: "An unknown outcome is labelled attempt limit."
  scenarios: ["outcome-unknown: after the outside request"]

key-not-sent:
  rules: [20]
  what: "The job id is not sent as a key."
  scenarios: ["outside: is the key"]

another-key-each-time:
  rules: [20]
  what: "The key is not the job id."
  scenarios: ["outside: is the key"]

key-permits-a-repetition:
  rules: [20]
  what: "With a key a write is repeated unseen."
  scenarios: ["outside: permits no repetition", "outside: not asked again"]

probe-does-not-confirm:
  rules: [21]
  what: "A failed probe confirms nothing."
  scenarios: ["outage: at concurrency one"]

failures-added-across-dependencies:
  rules: [21]
  what: "Failures against several dependencies add up."
  scenarios: ["outage-edges: do not add up"]

success-in-between-forgotten:
  rules: [21]
  what: "Successes in between do not matter."
  scenarios: ["outage-edges: successes in between"]

failures-of-one-message-are-an-outage:
  rules: [21]
  what: "One message that fails again and again is an outage."
  scenarios: ["outage-edges: again and again"]

outage-one-failure-later:
  rules: [21]
  what: "An outage takes one message more."
  scenarios: ["outage-edges: three messages"]

outage-one-failure-earlier:
  rules: [21]
  what: "An outage takes one message less."
  scenarios: ["outage-edges: two messages"]

throttling-is-an-outage:
  rules: [21]
  what: "429 is a dependency's failure."
  scenarios: ["outage: throttling"]

throttling-counted:
  rules: [21]
  what: "429 counts toward the limit."
  scenarios: ["outage: throttling"]

throttled-read-counted:
  rules: [21]
  what: "429 of the document store counts toward the limit."
  scenarios: ["answers: asks for patience"]

malformed-blamed-on-the-store:
  rules: [21, 10]
  what: "A malformed document is the store's failure."
  scenarios: ["outage-edges: no parser reads"]

ill-probe-taken-for-well:
  rules: [21, 22]
  what: "Whatever answers a probe is well."
  scenarios: ["several-deaths: the outside is ill"]

outage-charged:
  rules: [22]
  what: "What failed in an outage stays charged."
  scenarios: ["outage: close together are one"]

outage-does-not-pause:
  rules: [22]
  what: "An outage pauses nobody."
  scenarios: ["outage: close together are one", "outage: at concurrency one"]

received-while-paused:
  rules: [22, 30]
  what: "Messages are received during a pause."
  scenarios: ["outage: an outage that lasts", "trial: lasts until"]

pause-never-ends:
  rules: [22]
  what: "A pause ends only by hand."
  scenarios: ["outage: at concurrency one"]

pause-ends-without-a-probe:
  rules: [22]
  what: "A pause ends by itself, whatever a probe would say."
  scenarios: ["outage: an outage that lasts"]

probe-writes:
  rules: [22]
  what: "A probe writes."
  scenarios: ["outage: at concurrency one"]

no-probe-before-the-limit:
  rules: [22]
  what: "At the limit nobody looks whether the dependency is ill."
  scenarios: ["outage-edges: at the limit"]

several-deaths-not-noticed:
  rules: [23]
  what: "Several deaths close together are not noticed."
  scenarios: ["several-deaths: all dependencies are well"]

deaths-of-one-message-are-several:
  rules: [23]
  what: "The deaths of one message count as several."
  scenarios: ["five-messages: limit: 3"]

deaths-always-taken-back:
  rules: [23]
  what: "Several deaths are taken back, whatever the probes say."
  scenarios: ["several-deaths: all dependencies are well"]

deaths-stay-charged-in-an-outage:
  rules: [23]
  what: "Several deaths stay charged although a dependency is ill."
  scenarios: ["several-deaths: the outside is ill"]

one-dependency-probed-after-deaths:
  rules: [23]
  what: "After several deaths one dependency is probed."
  scenarios: ["several-deaths: the outside is ill"]

start-needs-a-well-database:
  rules: [24]
  what: "A worker that starts while the database hangs gives up."
  scenarios: ["waiting-for-the-database: the worker starts"]

silent-connection-is-kept:
  rules: [24]
  what: "A connection that never answers again keeps its place in the pool."
  scenarios: ["waiting-for-the-database: the publisher gives up", "waiting-for-the-database: the worker gives up"]

ended-transaction-is-final:
  rules: [24]
  what: "A process gives up when the database ended its transaction."
  scenarios: ["waiting-for-the-database: stands still", "ill-database: only reads"]

content-reencoded:
  rules: [25]
  what: "Stored content is what a decoder makes of it."
  scenarios: ["content: byte for byte"]

content-cut:
  rules: [25]
  what: "Stored content is cut."
  scenarios: ["five-messages: limit: 1"]

content-without-its-last-byte:
  rules: [25]
  what: "Stored content lacks its last byte."
  scenarios: ["content: byte for byte"]

body-not-kept:
  rules: [25]
  what: "The message's body is not kept."
  scenarios: ["five-messages: limit: 1", "foreign: K14"]

last-stage-of-the-first:
  rules: [25]
  what: "The last stage is that of the first attempt."
  scenarios: ["content: the last stage"]

attempts-not-on-record:
  rules: [25]
  what: "The record lacks the attempts."
  scenarios: ["five-messages: limit: 1"]

count-not-on-record:
  rules: [25]
  what: "The record lacks the count."
  scenarios: ["content: the last stage"]

time-outs-called-attempt-limit:
  rules: [26]
  what: "What timed out is labelled attempt limit."
  scenarios: ["attempts: timed out each time"]

replayed-without-a-cause:
  rules: [27]
  what: "A replay needs no cause."
  scenarios: ["operator: needs a recorded cause"]

unknown-outcome-replayed-unseen:
  rules: [27]
  what: "An unknown outcome is replayed before a person looked."
  scenarios: ["operator: found that it was not done"]

replayed-after-done:
  rules: [27]
  what: "What was resolved as done is replayed."
  scenarios: ["operator: completed without another"]

replayed-twice:
  rules: [27]
  what: "A record is replayed more than once."
  scenarios: ["operator: needs a recorded cause"]

replay-keeps-the-count:
  rules: [27]
  what: "A replay goes on with the old count."
  scenarios: ["operator: needs a recorded cause"]

replayed-by-itself:
  rules: [27]
  what: "What was given up is sent again by itself."
  scenarios: ["operator: not replayed by itself"]

record-deleted-by-its-replay:
  rules: [27]
  what: "A replay deletes its record."
  scenarios: ["operator: needs a recorded cause", "replay: both records"]

cause-not-kept:
  rules: [27]
  what: "The cause is not kept."
  scenarios: ["operator: needs a recorded cause"]

what-was-checked-lost:
  rules: [27]
  what: "What a person checked is not kept."
  scenarios: ["operator: found that it was not done"]

done-without-the-text:
  rules: [27]
  what: "What was resolved as done has no text."
  scenarios: ["operator: completed without another"]

done-sends-again:
  rules: [27]
  what: "What was resolved as done is sent again."
  scenarios: ["operator: completed without another"]

capacity-ignored:
  rules: [28]
  what: "Quarantine is never full."
  scenarios: ["hand-over: full quarantine"]

capacity-one-more:
  rules: [28]
  what: "Quarantine holds one record more."
  scenarios: ["hand-over: full quarantine"]

capacity-counts-the-settled:
  rules: [28]
  what: "Settled records fill quarantine."
  scenarios: ["brake-edges: leaves room"]

refused-record-drops-its-message:
  rules: [28]
  what: "A message is deleted although its record was refused."
  scenarios: ["hand-over: refuses writes"]

refused-record-stops-nobody:
  rules: [28]
  what: "Consumption goes on while records are refused."
  scenarios: ["hand-over: refuses writes"]

received-while-stopped:
  rules: [28, 30]
  what: "Messages are received after a stop."
  scenarios: ["hand-over: full quarantine", "hand-over: refuses writes"]

restart-forgets-the-stop:
  rules: [28, 30]
  what: "A restart ends the stop."
  scenarios: ["brake: everything fails"]

no-brake:
  rules: [29]
  what: "Nothing brakes."
  scenarios: ["brake: before a restart"]

brake-at-the-share:
  rules: [29]
  what: "The share itself stops the fleet."
  scenarios: ["brake-edges: the share itself"]

brake-sees-five:
  rules: [29]
  what: "Five jobs are enough for the brake."
  scenarios: ["brake: before a restart"]

brake-sees-eleven:
  rules: [29]
  what: "Ten jobs are not enough for the brake."
  scenarios: ["brake: before a restart"]

brake-on-every-label:
  rules: [29]
  what: "Undecodable bodies are braked."
  scenarios: ["brake-edges: other labels"]

time-outs-pass-the-brake:
  rules: [29]
  what: "What timed out is not braked."
  scenarios: ["brake-edges: timed out is braked"]

brake-forgets-time-outs:
  rules: [29]
  what: "What timed out does not brake."
  scenarios: ["brake-edges: timed out is braked"]

window-too-wide:
  rules: [29]
  what: "The brake looks at the last 500."
  scenarios: ["brake-edges: last fifty"]

window-too-narrow:
  rules: [29]
  what: "The brake looks at the last 20."
  scenarios: ["brake-edges: last fifty"]

resume-keeps-the-window:
  rules: [29, 30]
  what: "After a resume the brake looks at what was before."
  scenarios: ["brake-edges: the share itself"]

resumed-brake-looks-back:
  rules: [29]
  what: "The brake looks beyond the last resume."
  scenarios: ["brake-edges: the share itself"]

resume-ends-the-trial:
  rules: [30]
  what: "A resume ends the trial."
  scenarios: ["trial: as long as"]

pause-ends-the-trial:
  rules: [30]
  what: "A pause ends the trial."
  scenarios: ["trial: as long as"]

pause-advances-the-trial:
  rules: [30]
  what: "What ends during a pause advances the trial."
  scenarios: ["trial: during a pause"]

operators-pause-ends-by-itself:
  rules: [30]
  what: "A person's pause ends by itself."
  scenarios: ["trial: lasts until"]

paused-outweighs-stopped:
  rules: [30]
  what: "A fleet that is stopped and paused is told as paused."
  scenarios: ["brake-edges: the share itself"]

no-warning-of-too-few-receives:
  rules: [31]
  what: "Nobody is warned of too few receives."
  scenarios: ["shutdown: with too few"]

warning-forgets-the-hand-over:
  rules: [31]
  what: "The warning forgets the receive of the hand-over."
  scenarios: ["shutdown: with too few"]

finished-job-failed:
  rules: [32]
  what: "The reconciler fails a finished job."
  scenarios: ["dead-letters: K16"]

failed-under-a-living-owner:
  rules: [32]
  what: "The reconciler fails a job that its owner may still commit."
  scenarios: ["dead-letters: the reconciler waits"]

unknown-outcome-failed:
  rules: [32]
  what: "The reconciler fails a job whose outcome is unknown."
  scenarios: ["dead-letters: an intent without"]

failed-without-its-attempts:
  rules: [32]
  what: "A failed job lacks its attempts."
  scenarios: ["dead-letters: pending until it is"]

never-attempted-not-told:
  rules: [32]
  what: "A job that was never attempted is told like any other."
  scenarios: ["dead-letters: never attempted"]

last-error-not-told:
  rules: [32]
  what: "A failed job is told without its last error."
  scenarios: ["client: last error"]

finished-dead-letter-left:
  rules: [32]
  what: "A dead letter of a finished job stays."
  scenarios: ["dead-letters: K16"]

dead-letter-deleted-first:
  rules: [32, 16]
  what: "A dead letter is deleted before its job has an end."
  scenarios: ["dead-letters: the reconciler dies at"]

receives-after-sigterm:
  rules: [33]
  what: "Receives begin after SIGTERM."
  scenarios: ["shutdown: nothing in hand"]

leaves-with-an-error:
  rules: [33]
  what: "SIGTERM ends in an error."
  scenarios: ["shutdown: nothing in hand"]

work-in-hand-abandoned:
  rules: [33]
  what: "What is in hand at SIGTERM is abandoned."
  scenarios: ["shutdown: is finished inside"]

not-given-back-at-a-stop:
  rules: [33]
  what: "What cannot be finished is not given back."
  scenarios: ["shutdown: is given back"]

late-answer-taken-for-a-result:
  rules: [19]
  what: "What a superseded attempt learned is taken for its answer."
  scenarios: ["living-worker: after its outside write, is"]

coming-back-not-kept:
  rules: [13, 25]
  what: "Nobody is told that the dead came back."
  scenarios: ["living-worker: a charge is final"]

two-deaths-are-several:
  rules: [23]
  what: "Two deaths close together are several."
  scenarios: ["several-deaths: two are no reason"]

three-deaths-are-not-several:
  rules: [23]
  what: "Three deaths close together are not several."
  scenarios: ["several-deaths: the outside is ill"]

receives-not-kept:
  rules: [32]
  what: "A failed job lacks its receives."
  scenarios: ["dead-letters: pending until it is"]

ends-not-on-record:
  rules: [25]
  what: "The record lacks how the attempts ended."
  scenarios: ["content: the last stage"]

restart-ends-the-trial:
  rules: [30, 14]
  what: "A restart ends the trial."
  scenarios: ["trial: as long as"]

restart-ends-the-pause:
  rules: [30]
  what: "A restart ends a person's pause."
  scenarios: ["trial: lasts until"]

publisher-leaves-with-an-error:
  rules: [33]
  what: "SIGTERM ends a publisher in an error."
  scenarios: ["shutdown: a publisher with nothing"]

settled-told-as-in-quarantine:
  rules: [30, 28]
  what: "Settled records are told as open ones."
  scenarios: ["operator: the status tells"]

finished-jobs-told-as-pending:
  rules: [30, 3]
  what: "Finished jobs are told as open ones."
  scenarios: ["operator: the status tells"]

the-dead-told-as-workers:
  rules: [30, 12]
  what: "Dead workers are told as living ones."
  scenarios: ["operator: the status tells"]

unknown-outcomes-brake:
  rules: [29]
  what: "Unknown outcomes brake."
  scenarios: ["brake-edges: unknown outcomes do not"]

# The same rules from their other sides.
refusals-forgotten-by-a-failure:
  rules: [5]
  what: "A send that fails for a passing reason takes the refusals before it back."
  scenarios: ["publishing: in between takes no refusal back"]

failures-are-refusals:
  rules: [5]
  what: "A send that fails for a passing reason counts as a refusal of its row."
  scenarios: ["publishing: is no refusal"]

unsendable-counts-as-unsent:
  rules: [6]
  what: "A row that can never be sent counts among those that wait."
  scenarios: ["publishing: can never be sent"]

lag-told-too-early:
  rules: [6]
  what: "The outbox counts as lagging at a quarter of its time."
  scenarios: ["publishing: before its time"]

numbers-go-on-from-any-message:
  rules: [7, 9]
  what: "Attempts are numbered across all messages."
  scenarios: ["five-messages: limit: 3"]

late-end-overwrites-a-judgement:
  rules: [13, 16]
  what: "Whoever reports late overwrites how its attempt was judged."
  scenarios: ["living-worker: is superseded, and wakes", "living-worker: a charge is final"]

step-back-charged:
  rules: [9, 21]
  what: "An attempt that was stepped back from counts."
  scenarios: ["redelivery: after its commit", "outage-edges: at the limit"]

pauses-do-not-grow:
  rules: [11]
  what: "Each pause between attempts is as long as the first."
  scenarios: ["by-hand: twice as long"]

waiting-hand-over-not-paused:
  rules: [25]
  what: "A hand-over that waits is tried again at once."
  scenarios: ["hand-over: cannot be read"]

message-that-stops-the-fleet-dropped:
  rules: [28]
  what: "The message at which the fleet stops is deleted."
  scenarios: ["hand-over: a full quarantine", "brake: everything fails"]

last-stage-of-another-job:
  rules: [25]
  what: "A record names the last stage of another job."
  scenarios: ["content: the last stage", "five-messages: poison"]

attempts-of-every-job-on-record:
  rules: [25]
  what: "A record keeps the attempts of every job."
  scenarios: ["five-messages: limit: 3"]

# Exact edges, and what only a second look sees.
key-forgotten-when-finished:
  rules: [2]
  what: "A key does not find its job any more once that is finished."
  scenarios: ["submission: never learned of it"]

succeeded-told-early:
  rules: [3]
  what: "The API says succeeded before the result is durable."
  scenarios: ["attempts: told of no result before"]

failed-told-early:
  rules: [3, 32]
  what: "The API says failed while attempts follow, or the reconciler does."
  scenarios: ["dead-letters: pending until it is"]

one-mark-for-all:
  rules: [4]
  what: "The mark of one row marks all that wait."
  scenarios: ["publishing: was down", "publishing: dies after each acceptance"]

delivered-row-stays-unsent:
  rules: [4]
  what: "A row that was sent is never marked."
  scenarios: ["publishing: was down"]

unsendable-one-refusal-earlier:
  rules: [5]
  what: "Two refusals set a row aside."
  scenarios: ["publishing: can never be sent"]

unsendable-one-refusal-later:
  rules: [5]
  what: "Three refusals do not set a row aside."
  scenarios: ["publishing: can never be sent"]

sent-ten-times-at-most:
  rules: [5]
  what: "A row that failed ten times for a passing reason is set aside."
  scenarios: ["publishing: refuses for a while"]

pauses-between-sends-do-not-grow:
  rules: [5]
  what: "Each pause between two sends is as long as the first."
  scenarios: ["publishing: without a pause"]

age-in-milliseconds:
  rules: [6]
  what: "The age of the oldest row is told in thousandths."
  scenarios: ["publishing: before its time"]

foreign-attempt-left-open:
  rules: [7, 9]
  what: "The attempt of a foreign body stays open."
  scenarios: ["foreign: K14"]

success-counted:
  rules: [8]
  what: "An attempt that succeeds is counted."
  scenarios: ["attempts: told of no result before", "redelivery: after its commit"]

given-back-at-a-stop-counted:
  rules: [8, 33]
  what: "What is given back at a stop is counted."
  scenarios: ["shutdown: is given back"]

deaths-and-failures-apart:
  rules: [8]
  what: "Deaths and failures are counted apart."
  scenarios: ["attempts: deaths and failures add up"]

unknown-job-tried-again:
  rules: [9]
  what: "A message of no job is tried until the queue gives it up."
  scenarios: ["foreign: job does not exist"]

undecodable-called-unknown-job:
  rules: [9, 26]
  what: "What cannot be decoded is labelled unknown job."
  scenarios: ["foreign: K14"]

extended-too-late:
  rules: [11]
  what: "Visibility is extended when it is over."
  scenarios: ["visibility: takes longer than"]

extended-past-the-deadline:
  rules: [11]
  what: "Visibility is extended for as long as a job takes."
  scenarios: ["visibility: longer than its deadline"]

timed-out-while-asking:
  rules: [11, 18]
  what: "The deadline ends an attempt that waits for the outside service."
  scenarios: ["outside: after the deadline"]

a-restarted-database-kills-all:
  rules: [13]
  what: "A restart of the database is the death of all."
  prepares: true
  scenarios: ["waiting-for-the-database: has killed nobody"]

trial-after-every-death:
  rules: [14]
  what: "One in hand at a death puts the fleet on trial too."
  scenarios: ["attempt-recorded-first: just after"]

two-in-hand-on-trial:
  rules: [14]
  what: "On trial two are taken."
  scenarios: ["poison-among-neighbours: charges nobody"]

superseded-deletes-the-message:
  rules: [16, 13]
  what: "A superseded attempt deletes the message."
  scenarios: ["living-worker: does not announce"]

classes-one-too-wide:
  rules: [18]
  what: "300 counts as a success and 500 as a refusal."
  scenarios: ["answers: 300 says", "answers: 500 says"]

classes-one-too-narrow:
  rules: [18]
  what: "299, 428, 430 and 499 count as unknown."
  scenarios: ["answers: 299 is a success", "answers: 428 says", "answers: 499 says"]

rare-server-errors-not-performed:
  rules: [18]
  what: "501 and 505 to 599 count as not performed."
  scenarios: ["answers: 501 says", "answers: 505 says", "answers: 599 says"]

hidden-repetition-when-not-performed:
  rules: [18]
  what: "The client repeats what the service says it did not perform."
  scenarios: ["outage-edges: again and again"]

silence-blames-nobody:
  rules: [21]
  what: "A write that is never answered is no failure of the service."
  scenarios: ["outage-edges: is never answered"]

another-dependency-probed:
  rules: [21, 22]
  what: "The probe asks the other dependency."
  scenarios: ["outage: at concurrency one"]

success-elsewhere-ends-failures:
  rules: [21]
  what: "A success of one dependency ends the failures of all."
  scenarios: ["outage: against the outside close"]

missing-document-blamed-on-the-store:
  rules: [21]
  what: "A document that is not there is the store's failure."
  scenarios: ["outage-edges: what the document-store refuses"]

refusal-blamed-on-the-service:
  rules: [21]
  what: "What the outside service refuses is its failure."
  scenarios: ["outage-edges: what the outside refuses"]

outage-takes-back-every-failure:
  rules: [22]
  what: "An outage takes back failures of others too."
  scenarios: ["outage-edges: takes back nothing"]

outage-takes-back-what-was-before-it:
  rules: [22]
  what: "An outage takes back failures from before the last success."
  scenarios: ["outage-edges: takes back nothing"]

only-the-last-failure-taken-back:
  rules: [22]
  what: "An outage takes back the last failure alone."
  scenarios: ["outage: close together are one"]

lost-race-is-final:
  rules: [24]
  what: "A process gives up when its transaction lost a race."
  scenarios: ["waiting-for-the-database: with 40001"]

scarcity-is-final:
  rules: [24]
  what: "A process gives up when the database has no connection left."
  scenarios: ["waiting-for-the-database: with 53300"]

shutdown-of-the-database-is-final:
  rules: [24]
  what: "A process gives up when the database cancels or shuts down."
  scenarios: ["waiting-for-the-database: with 57014"]

handed-over-at-once:
  rules: [25]
  what: "The last failure hands over by itself."
  scenarios: ["attempts: temporary read failure"]

times-not-on-record:
  rules: [25]
  what: "The record lacks the times of the attempts."
  scenarios: ["five-messages: limit: 1"]

incarnations-not-on-record:
  rules: [25]
  what: "The record lacks whose the attempts were."
  scenarios: ["five-messages: limit: 1"]

stages-not-on-record:
  rules: [25]
  what: "The record lacks the stages of the attempts."
  scenarios: ["five-messages: limit: 1"]

attempt-limit-called-timed-out:
  rules: [26]
  what: "What ended at the limit is labelled timed out."
  scenarios: ["attempts: deaths and failures add up", "client: told as such"]

resolved-twice:
  rules: [27]
  what: "What was resolved can be resolved otherwise."
  scenarios: ["operator: found that it was not done"]

resolved-after-its-replay:
  rules: [27]
  what: "What was replayed can be resolved."
  scenarios: ["operator: needs a recorded cause"]

replayed-records-not-listed:
  rules: [27]
  what: "A record that was replayed is not listed."
  scenarios: ["operator: needs a recorded cause"]

replayed-in-two-messages:
  rules: [27]
  what: "A replay sends two messages."
  scenarios: ["operator: needs a recorded cause"]

attempts-deleted-by-a-replay:
  rules: [27]
  what: "A replay deletes the attempts before it."
  scenarios: ["operator: needs a recorded cause"]

decisions-not-kept:
  rules: [27]
  what: "What a person decided is not kept."
  scenarios: ["operator: needs a recorded cause", "operator: found that it was not done"]

capacity-one-less:
  rules: [28]
  what: "Quarantine holds one record less."
  scenarios: ["hand-over: full quarantine"]

brake-sees-nine:
  rules: [29]
  what: "Nine jobs are enough for the brake."
  scenarios: ["brake: before a restart"]

window-one-wider:
  rules: [29]
  what: "The brake looks at the last 51."
  scenarios: ["brake-edges: last fifty"]

window-one-narrower:
  rules: [29]
  what: "The brake looks at the last 49."
  scenarios: ["brake-edges: last fifty"]

trial-outweighs-paused:
  rules: [30]
  what: "A fleet that is paused and on trial is told as on trial."
  scenarios: ["trial: as long as"]

trial-goes-on-in-a-pause:
  rules: [30]
  what: "A fleet on trial takes messages in a pause."
  scenarios: ["trial: during a pause"]

reason-not-told:
  rules: [30]
  what: "Nobody is told why the fleet does not take."
  scenarios: ["brake-edges: the share itself", "trial: as long as"]

warning-forgets-the-setbacks:
  rules: [31]
  what: "The warning forgets the setbacks to expect."
  scenarios: ["shutdown: too few is told"]

first-error-told:
  rules: [32]
  what: "Of the errors of a failed job the first is told."
  scenarios: ["client: the last is told"]

open-dead-letter-deleted:
  rules: [32]
  what: "The dead letter of a job that may still be committed is deleted."
  scenarios: ["dead-letters: the reconciler waits"]

open-dead-letter-asked-at-once:
  rules: [32]
  what: "The reconciler does not wait before it looks again."
  scenarios: ["dead-letters: the reconciler waits"]

no-grace:
  rules: [33]
  what: "What is in hand at SIGTERM is given back at once."
  scenarios: ["shutdown: is finished inside"]

grace-without-end:
  rules: [33]
  what: "What is in hand at SIGTERM has all the time that it wants."
  scenarios: ["shutdown: is given back"]

reconciler-leaves-with-an-error:
  rules: [33]
  what: "SIGTERM ends a reconciler in an error."
  scenarios: ["dead-letters: runs as a process"]

# The same rules on the paths beside the usual one.
too-large-is-a-passing-failure:
  rules: [5]
  what: "A row that is too large is tried for ever."
  scenarios: ["publishing: in between takes no refusal back"]

refused-entry-is-a-passing-failure:
  rules: [5]
  what: "An entry of a batch that is refused for good is tried for ever."
  scenarios: ["batches: refuses its entry"]

unsendable-rows-age:
  rules: [6]
  what: "A row that can never be sent makes the outbox lag for ever."
  scenarios: ["publishing: can never be sent"]

failed-job-started-again:
  rules: [7, 32]
  what: "A copy of a failed job is worked on."
  scenarios: ["dead-letters: pending until it is"]

quarantined-job-failed:
  rules: [32, 27]
  what: "The reconciler fails a job that is in quarantine."
  scenarios: ["client: told as such"]

one-batch-reconciled:
  rules: [32]
  what: "`operator reconcile` ends after its first receive."
  scenarios: ["dead-letters: K16"]

no-pause-when-throttled:
  rules: [21, 11]
  what: "What was throttled comes back at once."
  scenarios: ["visibility: followed by the pause too"]

no-pause-after-a-dependency:
  rules: [11]
  what: "What failed against a dependency comes back at once."
  scenarios: ["visibility: followed by the pause too"]

slow-read-is-the-documents:
  rules: [21, 10]
  what: "A read that times out is the document's failure."
  scenarios: ["outage-edges: store that swallows"]

reset-read-is-the-documents:
  rules: [21, 10]
  what: "A read that is reset is the document's failure."
  scenarios: ["outage-edges: store that resets"]

receive-recorded-twice:
  rules: [7]
  what: "A receive whose record is repeated makes two attempts."
  scenarios: ["attempts: whose answer is lost is taken once"]

own-intent-not-recognised:
  rules: [17]
  what: "An attempt does not know its own intent when it is repeated."
  scenarios: ["attempts: whose answer is lost is taken once"]

outage-replaces-a-persons-pause:
  rules: [30, 22]
  what: "An outage takes the place of a person's pause, and ends it."
  scenarios: ["outage: comes and goes"]

end-of-an-outage-ends-the-trial:
  rules: [30]
  what: "The end of an outage ends the trial."
  scenarios: ["trial: an outage keeps"]

probed-deaths-count-again:
  rules: [23]
  what: "Deaths that were probed pause the fleet once more."
  scenarios: ["several-deaths: all dependencies are well"]

deaths-are-never-far-apart:
  rules: [23]
  what: "Deaths count as several however far apart they are."
  scenarios: ["several-deaths: not close together"]

store-not-probed-after-deaths:
  rules: [23]
  what: "After several deaths the document store is not probed."
  scenarios: ["several-deaths: the document-store is ill"]

errors-not-on-record:
  rules: [25]
  what: "The record lacks why the attempts failed."
  scenarios: ["content: byte for byte"]

content-kept-at-the-limit-alone:
  rules: [25]
  what: "Only what ends at the attempt limit is kept with its content."
  scenarios: ["outcome-unknown: after the outside request"]

what-was-found-done-lost:
  rules: [27]
  what: "What a person checked before `resolve done` is not kept."
  scenarios: ["operator: completed without another"]

resolution-stands-for-a-cause:
  rules: [27]
  what: "What was resolved as not done is replayed without a cause."
  scenarios: ["operator: found that it was not done"]

capacity-counts-the-replayed:
  rules: [28]
  what: "Replayed records fill quarantine."
  scenarios: ["replay: both records"]

replay-forgets-the-write:
  rules: [18, 27]
  what: "A replay repeats a write that was performed."
  scenarios: ["replay: does not repeat"]

foreign-bodies-pass-the-capacity:
  rules: [28]
  what: "A full quarantine still takes what cannot be decoded."
  scenarios: ["foreign: a full quarantine"]
