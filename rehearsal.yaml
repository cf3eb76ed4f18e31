# yaml-language-server: $schema=docs/manifest.schema.json
# The manifest of the document service in system/. The scenarios in features/ use the names
# defined here. See docs/reference/manifest.md for every key.
version: 1
name: document-service

build:
  - cargo build --quiet --bin document-service

dependencies:
  database:
    protocol: postgres
    provide: embedded
  queue:
    protocol: sqs
    provide: embedded
    queues:
      jobs:
        attributes: { VisibilityTimeout: "${setting.visibility timeout}" }
        dead_letter:
          queue: jobs-dead
          max_receives: ${setting.max receive count}
          attempts: ${setting.attempt limit}
          extra_receives: ${setting.extra receive allowance}
      jobs-dead: {}
  document-store:
    protocol: http
    provide: stub
    routes:
      - { on: "GET /documents/{message}", reply: { status: 200, body: message } }
      - { on: GET /healthz, reply: { status: 200 } }
  # An external service that must be notified exactly once per document.
  partner:
    protocol: http
    provide: stub
    routes:
      - on: POST /notifications
        write: true
        job: { body: $.job_id }
        idempotency: { header: "${setting.partner idempotency header}" }
        reply: { status: 202 }
      - { on: GET /healthz, reply: { status: 200 } }

# Runs once against a template database. Each scenario gets its own copy of that database.
prepare:
  - command: [target/debug/document-service, migrate]
    environment: { DATABASE_URL: "${database.url}" }

# Values that a scenario can override, as in `Given the attempt limit is 5`.
settings:
  attempt limit:
    doc: Number of failed attempts before a job is quarantined.
    default: 3
  concurrency:
    doc: Maximum number of messages in flight per worker.
    default: 1
  visibility timeout:
    doc: Seconds for which a received message stays invisible.
    default: 30
  retry backoff:
    doc: Initial delay after a failed attempt. SQS supports only whole seconds.
    default: 0s
  outbox lag limit:
    doc: Age of the oldest unsent row at which the outbox reports lag.
    default: 1m
  trial length:
    doc: Number of messages in a row that must finish without a crash to end a trial.
    default: 5
  quarantine threshold:
    doc: Percentage of recent jobs that may be quarantined before the fleet stops. 100 disables the check.
    default: 100
  quarantine capacity:
    doc: Maximum number of unresolved quarantine records.
    default: 1000
  lease:
    doc: Time without a heartbeat after which a worker is presumed dead.
    default: 5s
  grace period:
    doc: Time that jobs in flight get to finish after SIGTERM.
    default: 5s
  publish batch size:
    doc: Maximum number of rows that the publisher sends in one call.
    default: 1
  publish backoff:
    doc: Initial delay after a transient send error.
    default: 50ms
  job deadline:
    doc: Time limit for one attempt.
    default: 1m
  database timeout:
    doc: Time limit for one SQL statement.
    default: 5s
  partner timeout:
    doc: Time limit for a response from the partner.
    default: 5s
  idempotency header:
    doc: Header in which the worker sends an idempotency key. Empty for none.
    default: ""
  partner idempotency header:
    doc: Header that the partner stub uses to deduplicate requests. If empty, it applies every request.
    default: ""
  reconcile interval:
    doc: Delay before the reconciler rechecks a dead letter whose job can still be committed.
    default: 1s
  extra receive allowance:
    doc: Receives that the redrive policy must allow beyond the attempts and the one that quarantines the job.
    default: 0
  max receive count:
    doc: Number of receives before SQS moves a message to the dead-letter queue.
    default: 10

processes:
  api:
    command: [target/debug/document-service, api]
    environment:
      DATABASE_URL: ${database.url}
      LISTEN: ${listen}
      OUTBOX_LAG: ${setting.outbox lag limit}
    listens: true
    ready: { http: /healthz }
  publisher:
    command: [target/debug/document-service, publisher]
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      DATABASE_TIMEOUT: ${setting.database timeout}
      DATABASE_RETRY: 200ms
      POLL_INTERVAL: 50ms
      PUBLISH_BATCH: ${setting.publish batch size}
      PUBLISH_BACKOFF: ${setting.publish backoff}
    ready: { call: { dependency: database, statement: from outbox } }
  worker:
    command: [target/debug/document-service, worker]
    consumes: queue/jobs
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      QUEUE_URL: ${queue.jobs.url}
      DOCUMENT_STORE_URL: ${document-store.url}
      EXTERNAL_URL: ${partner.url}
      ATTEMPT_LIMIT: ${setting.attempt limit}
      CONCURRENCY: ${setting.concurrency}
      VISIBILITY_TIMEOUT: "${setting.visibility timeout}s"
      WAIT_TIME: 1s
      RETRY_BACKOFF: ${setting.retry backoff}
      GRACE: ${setting.grace period}
      LEASE: ${setting.lease}
      TRIAL_LENGTH: ${setting.trial length}
      QUARANTINE_SHARE: ${setting.quarantine threshold}
      QUARANTINE_CAPACITY: ${setting.quarantine capacity}
      PROBE_INTERVAL: 50ms
      OUTAGE_PAUSE: 100ms
      JOB_DEADLINE: ${setting.job deadline}
      DATABASE_TIMEOUT: ${setting.database timeout}
      DATABASE_RETRY: 200ms
      QUEUE_PAUSE: 100ms
      EXTERNAL_TIMEOUT: ${setting.partner timeout}
      EXTERNAL_IDEMPOTENCY_HEADER: ${setting.idempotency header}
      EXPECTED_EXTRA_RECEIVES: ${setting.extra receive allowance}
    memory: 256MiB
    # The worker reads the fleet mode before each receive. A receive cannot signal readiness,
    # because a stopped fleet makes none.
    ready: { call: { dependency: database, statement: "paused_reason, trial_left from fleet" } }
  # Runs only in scenarios that start it.
  reconciler:
    command: [target/debug/document-service, reconciler]
    instances: 0
    consumes: queue/jobs-dead
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      DEAD_LETTER_URL: ${queue.jobs-dead.url}
      DOCUMENT_STORE_URL: ${document-store.url}
      WAIT_TIME: 1s
      RECONCILE_AGAIN: ${setting.reconcile interval}
      DATABASE_RETRY: 200ms
      QUEUE_PAUSE: 100ms
      LEASE: ${setting.lease}
      QUARANTINE_SHARE: ${setting.quarantine threshold}
    ready: { call: { dependency: queue, action: ReceiveMessage } }

# The publisher polls constantly. It counts as idle when no row is waiting to be sent.
background:
  - process: publisher
    dependency: database
    statement: from outbox
    backlog: { dependency: database, query: "select count(*) from outbox where state = 'unsent'" }

# The modes that control how many messages workers receive. Messages may stay in the queue while
# the fleet is stopped or paused by an operator.
consumption:
  process: worker
  mode:
    dependency: database
    query: >-
      select case when stopped_reason is not null then 'stopped'
                  when paused_reason = 'operator' then 'paused by an operator'
                  when paused_reason is not null then 'paused'
                  when trial_left is not null then 'trial' else 'normal' end as mode from fleet
  # Open attempts of dead workers. Pending jobs are excluded, because their next receive closes them.
  orphaned_attempts:
    dependency: database
    query: >-
      select count(*) from attempts a join jobs j on j.id = a.job_id
      where a.state in ('received', 'started') and not may_act(a.incarnation) and j.state <> 'pending'
  in_flight: ${setting.concurrency}
  normal: normal
  paused_modes: [stopped, paused by an operator]
  paused: paused
  resumed: [resumed, resumed-by-operator]
  stopped: stopped

# How to submit a message, and how to find its job ID in the traffic to each dependency.
messages:
  submit:
    process: api
    request: POST /jobs
    headers: { Idempotency-Key: "${message.key}" }
    body: { document: "${message.name}", metadata: { sender: rehearsal, copies: [1, 2] } }
    job: { body: $.job_id }
    durable: submitted
  correlate:
    queue: [{ body: $.job_id }]
    database: any-bind
    document-store: [{ path: message }]
    partner: [{ body: $.job_id }]
  kinds:
    harmless: { content: features/content/harmless.txt, type: text/plain }
    html: { content: features/content/harmless.html, type: text/html }
    pdf: { content: features/content/harmless.pdf, type: application/pdf }
    unsupported: { content: features/content/latin1.txt, type: image/x-unknown }
    malformed: { content: features/content/malformed.pdf, type: application/pdf }
    poison: { content: features/content/poison.pdf, type: application/pdf, kills: worker }
    memory-hungry: { content: features/content/bomb.pdf, type: application/pdf, kills: worker }

# Named points in processing. Scenarios inject faults at them and check that they were reached.
stages:
  submitted:
    doc: The job and its outbox row are committed. The client has no response yet.
    process: api
    after: { dependency: database, transaction: insert into jobs }
    capture: { job: { statement: insert into jobs, bind: 1 } }
  submitting:
    doc: The API is about to commit the job and its outbox row.
    process: api
    before: { dependency: database, transaction: insert into jobs }
  sending:
    doc: The publisher has read the outbox row and is about to send it.
    process: publisher
    before: { dependency: queue, action: SendMessage }
  accepted:
    doc: The queue has accepted the message. The outbox row is not marked yet.
    process: publisher
    after: { dependency: queue, action: SendMessage }
  unsendable:
    doc: The queue has permanently rejected the row, which stays in the outbox.
    process: publisher
    after: { dependency: database, transaction: "update outbox set state = 'unsendable'" }
  marked:
    doc: The outbox row is marked as delivered.
    process: publisher
    after: { dependency: database, transaction: "update outbox set state = 'delivered'" }
  received:
    doc: The queue has delivered a message. The worker has not seen the reply yet.
    process: worker
    after: { dependency: queue, action: ReceiveMessage }
  attempt-recorded:
    doc: The attempt is committed. No work has been done yet.
    process: worker
    after: { dependency: database, transaction: insert into attempts }
  decoding:
    doc: The worker is about to decode the message body.
    process: worker
    checkpoint: decoding
  started:
    doc: The attempt is marked as started. The document has not been requested yet.
    process: worker
    after: { dependency: database, transaction: "set state = 'started'" }
  read:
    doc: The document store has responded. The worker has not seen the response yet.
    process: worker
    after: { dependency: document-store, request: "GET /documents/*" }
  processing:
    doc: The worker has read the document and is about to parse it.
    process: worker
    checkpoint: processing
  intent-recorded:
    doc: The intent to write to the partner is committed. The request has not been sent yet.
    process: worker
    after: { dependency: database, transaction: insert into external_writes }
  partner-sending:
    doc: The request is about to reach the partner.
    process: worker
    before: { dependency: partner, request: POST /notifications }
  partner-sent:
    doc: The partner has applied the write. The worker has not seen the response yet.
    process: worker
    after: { dependency: partner, request: POST /notifications }
    capture: { key: { header: idempotency-key } }
  response-recorded:
    doc: The partner's response is committed. The result is not committed yet.
    process: worker
    after: { dependency: database, transaction: update external_writes w set }
  finishing:
    doc: The worker is about to write the result and the job state.
    process: worker
    before: { dependency: database, statement: "update jobs set state = 'succeeded'" }
  committing:
    doc: The result and the job state are written but not committed.
    process: worker
    before: { dependency: database, transaction: insert into results }
  committed:
    doc: The result and the job state are committed. The message is not deleted yet.
    process: worker
    after: { dependency: database, transaction: insert into results }
  attributing-crash:
    doc: A worker is about to count another worker's crash against the message that was in flight.
    process: worker
    before: { dependency: database, transaction: "update attempts set state = $3, counted = $4, reason = $5, ended_at" }
  quarantined:
    doc: The quarantine record is committed. The message is not deleted yet.
    process: [worker, reconciler, operator]
    after: { dependency: database, transaction: insert into quarantine }
    capture: { label: { statement: insert into quarantine, bind: 2 } }
  stepped-back:
    doc: The receive started no attempt, because the job is finished, running elsewhere or due for quarantine.
    process: worker
    after: { dependency: database, transaction: "set state = 'stepped_back'" }
  paused:
    doc: The fleet is paused. Workers must stop receiving.
    global: true
    process: worker
    after: { dependency: database, transaction: "update fleet set paused_reason = $1, paused_at" }
    capture: { reason: { statement: "update fleet set paused_reason = $1", bind: 1 } }
  crashes-excused:
    doc: Recent crashes no longer count, because a dependency was down when they happened.
    global: true
    process: worker
    after: { dependency: database, transaction: "where paused_reason = 'several crashes'" }
  resumed:
    doc: The fleet's pause has ended.
    global: true
    process: worker
    after: { dependency: database, transaction: "update fleet set paused_reason = null" }
  stopped:
    doc: The fleet is stopped until an operator resumes it.
    global: true
    process: worker
    after: { dependency: database, transaction: update fleet set stopped_reason = $1 }
    capture: { reason: { statement: update fleet set stopped_reason = $1, bind: 1 } }
  trial-started:
    doc: A crash has started or restarted a trial.
    global: true
    process: worker
    after: { dependency: database, transaction: update fleet set trial_left = $2 }
  trial-ended:
    doc: The last message of a trial has finished without a crash.
    global: true
    process: worker
    after: { dependency: database, transaction: update fleet set trial_left = null }
  resumed-by-operator:
    doc: An operator has ended a stop or a pause.
    global: true
    process: operator
    after: { dependency: database, transaction: update fleet set stopped_reason = null }
  replayed:
    doc: An operator has replayed the job, which resets its attempt count.
    process: operator
    after: { dependency: database, transaction: series = series + 1 }
  stop-requested:
    doc: The worker has recorded that it was asked to stop.
    process: worker
    after: { dependency: database, transaction: set stop_requested_at }
  released:
    doc: The worker has released the message for redelivery.
    process: worker
    after: { dependency: queue, action: ChangeMessageVisibility }
  dead-letter-received:
    doc: The dead-letter queue has delivered a message. The reconciler has not seen the reply yet.
    process: [reconciler, operator]
    after: { dependency: queue, action: ReceiveMessage, queue: jobs-dead }
  recording-failure:
    doc: No worker can commit the job anymore, and the reconciler is about to mark it as failed.
    process: [reconciler, operator]
    before: { dependency: database, transaction: insert into failures }
  failure-recorded:
    doc: The job is marked as failed. Its dead letter is not deleted yet.
    process: [reconciler, operator]
    after: { dependency: database, transaction: insert into failures }
  reconciled:
    doc: The dead letter is deleted.
    process: [reconciler, operator]
    after: { dependency: queue, action: DeleteMessage, queue: jobs-dead }
  deleted:
    doc: The queue has deleted the message. The worker has not seen the reply yet.
    process: worker
    after: { dependency: queue, action: DeleteMessage }

# Counts that scenarios check. If a total is both observed by the proxies and reported by the
# service, the two values must match.
totals:
  attempts started:
    observed: { add: [attempt-recorded], subtract: [stepped-back] }
    reported: { dependency: database, query: "select count(*) from attempts where state <> 'stepped_back'" }
  attempts counted:
    reported: { dependency: database, query: "select count(*) from attempts where counted" }
  completed:
    observed: { add: [committed], distinct: true }
    reported: { dependency: database, query: "select count(*) from results r join jobs j on j.id = r.job_id where r.message_id is not null and j.state = 'succeeded'" }
  quarantined:
    observed: { add: [quarantined], distinct: true, by: label }
    labels: [attempt limit, timed out, outcome unknown, undecodable, unknown job]
    reported: { dependency: database, query: "select label, count(distinct coalesce(job_id::text, message_id)) from quarantine group by label" }
  failed:
    observed: { add: [failure-recorded], distinct: true }
    reported: { dependency: database, query: "select count(*) from failures" }
  unsendable:
    reported: { dependency: database, query: "select count(*) from outbox where state = 'unsendable'" }
  # The query lists the exact text of every valid document in features/content/.
  results with unexpected text:
    reported:
      dependency: database
      query: >-
        select count(*) from results where regexp_replace(trim(E' \n' from text), '\s+', ' ', 'g') not in
        ('Nothing in this document harms a parser. A second line, so that there is one.',
         '# Harmless Nothing in this document harms a parser.',
         'Nothing in this document harms a parser.')
    always: 0
  inconsistent jobs and results:
    reported: { dependency: database, query: "select count(*) from jobs j full join results r on r.job_id = j.id where (j.state = 'succeeded') is distinct from (r.job_id is not null)" }
    always: 0
  results without a matching write:
    reported:
      dependency: database
      query: >-
        select count(*) from results r left join external_writes w using (job_id)
        where r.message_id is not null and (w.state is distinct from 'performed' or w.text <> r.text)
    always: 0
  jobs with altered metadata:
    reported: { dependency: database, query: "select count(*) from jobs where metadata <> jsonb_build_object('sender', 'rehearsal', 'copies', array[1, 2])" }
    always: 0
  # The query lists the MD5 hash of every document in features/content/. A record has no copy if the
  # download was the problem, and must then say so.
  records with a wrong copy:
    reported:
      dependency: database
      query: >-
        select count(*) from quarantine where job_id is not null and case
          when media_type is null then diagnostics not like '% was not copied: %'
          else md5(content) not in
            ('72ddc978227152841da459e76d410e1f', '0d9e9d48e301a46ec450d10ee4290f38', 'ca32e9ceb2258a21dc1af535a997158a',
             'e490409e9d6b8be586f778b86c2fb95b', '5022c6b01d95491d792d755317183d78', '3ecc3f885f35542112ff1489eb773fb8',
             '338562ecdc242cb0427c33fbf18d105a') end
    always: 0
  open attempts of finished jobs:
    reported:
      dependency: database
      query: >-
        select count(*) from attempts a left join jobs j on j.id = a.job_id
        where a.state in ('received', 'started')
          and (j.state <> 'pending' or j.id is null and exists (select 1 from quarantine q where q.message_id = a.message_id))
    always: 0

# Each job must finish in exactly one of these states. The observation confirms that the database
# has a row for that job, which the totals alone do not show.
terminal:
  failed: { stage: failure-recorded, observation: failure row }
  completed: { stage: committed, requires_write: true, observation: result row }
  quarantined: { stage: quarantined, observation: quarantine row }

# After this stage, a job may reach a terminal state again.
replay: replayed

# An unsendable row is not lost. It stays in the outbox, where an operator can see it.
parked: [unsendable]

order:
  - { stage: marked, after: accepted }
  # The worker must record each attempt and each write before it performs them.
  - { stage: processing, after: attempt-recorded }
  - { stage: processing, after: started }
  - { stage: partner-sending, after: intent-recorded }

# Checked when the system is idle. Every attempt needs a receive. A job that is quarantined at the
# attempt limit must have used all its attempts.
attempts:
  started: attempts started
  exhausted:
    terminal: quarantined
    by: label
    label: attempt limit
    limit: ${setting.attempt limit}
    counted: recorded failure count
    last_stage: recorded stage

# Commands that a scenario can run, as in `When the operator runs replay for M2`.
operator:
  reconcile:
    command: [target/debug/document-service, operator, reconcile, --json]
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      DEAD_LETTER_URL: ${queue.jobs-dead.url}
      DOCUMENT_STORE_URL: ${document-store.url}
      RECONCILE_AGAIN: ${setting.reconcile interval}
      LEASE: ${setting.lease}
      QUARANTINE_SHARE: ${setting.quarantine threshold}
  outbox: { command: [target/debug/document-service, operator, outbox, --json], environment: { DATABASE_URL: "${database.url}" } }
  list: { command: [target/debug/document-service, operator, list, --json], environment: { DATABASE_URL: "${database.url}" } }
  show: { command: [target/debug/document-service, operator, show, "${message.job}", --json], environment: { DATABASE_URL: "${database.url}" } }
  cause: { command: [target/debug/document-service, operator, cause, "${message.job}", "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  resolve: { command: [target/debug/document-service, operator, resolve, "${message.job}", "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  resolve-done: { command: [target/debug/document-service, operator, resolve, "${message.job}", done], environment: { DATABASE_URL: "${database.url}" } }
  confirm-not-done: { command: [target/debug/document-service, operator, resolve, "${message.job}", not-done, --checked, "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  confirm-done: { command: [target/debug/document-service, operator, resolve, "${message.job}", done, --checked, "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  status: { command: [target/debug/document-service, operator, status, --json], environment: { DATABASE_URL: "${database.url}" } }
  pause: { command: [target/debug/document-service, operator, pause], environment: { DATABASE_URL: "${database.url}" } }
  resume: { command: [target/debug/document-service, operator, resume], environment: { DATABASE_URL: "${database.url}" } }
  replay: { command: [target/debug/document-service, operator, replay, "${message.job}"], environment: { DATABASE_URL: "${database.url}" } }

# Values that a scenario can read, as in `Then the client state of M1 is "succeeded"`.
observations:
  state: { dependency: database, query: "select state from jobs where id = $1::uuid" }
  result row: { dependency: database, query: "select job_id::text from results where job_id = $1::uuid limit 1" }
  failure row: { dependency: database, query: "select job_id::text from failures where job_id = $1::uuid limit 1" }
  # A message without a known job is recorded under its queue message ID.
  quarantine row: { dependency: database, query: "select label from quarantine where coalesce(job_id::text, message_id) = $1 limit 1" }
  client state: { process: api, request: "/jobs/${message.job}", json: $.state }
  client text: { process: api, request: "/jobs/${message.job}", json: $.text }
  client sender: { process: api, request: "/jobs/${message.job}", json: $.metadata.sender }
  client label: { process: api, request: "/jobs/${message.job}", json: $.label }
  client error: { process: api, request: "/jobs/${message.job}", json: $.error }
  reconciled receive count: { dependency: database, query: "select receives from failures where job_id = $1::uuid" }
  reconciled attempt count: { dependency: database, query: "select jsonb_array_length(attempts)::text from failures where job_id = $1::uuid" }
  unsendable row count: { process: api, request: /outbox, json: $.unsendable }
  outbox lag flag: { process: api, request: /outbox, json: $.lagging }
  unsent row count: { process: api, request: /outbox, json: $.unsent }
  quarantine record count: { dependency: database, query: "select count(*) from quarantine where job_id = $1::uuid" }
  failure count: { dependency: database, query: "select count(*) from attempts where job_id = $1::uuid and counted" }
  outbox row count: { dependency: database, query: "select count(*) from outbox where job_id = $1::uuid" }
  # True if the job's first and last receives were at least 900 ms apart.
  retry delay check: { dependency: database, query: "select (max(received_at) - min(received_at) >= interval '900 ms')::text from attempts where job_id = $1::uuid" }
  # True if sending the row failed one to four times.
  send backoff check: { dependency: database, query: "select (failures between 1 and 4)::text from outbox where job_id = $1::uuid" }
  # True if the row has been unsent for at least three seconds.
  row age check: { dependency: database, query: "select (min(created_at) <= now() - interval '3s')::text from outbox where job_id = $1::uuid and state = 'unsent'" }
  # True while a worker waits for the lock on a job's row, and the job is still pending.
  lock wait check: { dependency: database, query: "select exists (select from pg_stat_activity, jobs j where datname = current_database() and wait_event_type = 'Lock' and query like 'update jobs%' and j.id = $1::uuid and j.state = 'pending')::text" }
  latest attempt state: { dependency: database, query: "select state from attempts where job_id = $1::uuid order by received_at desc limit 1" }
  latest attempt number: { dependency: database, query: "select max(number) from attempts where job_id = $1::uuid" }
  operator log: { dependency: database, query: "select string_agg(action, ', ' order by id) from operator_actions where job_id = $1::uuid" }
  publisher session count: { dependency: database, query: "select count(*) from pg_stat_activity where datname = current_database() and application_name = 'document-service publisher' and state <> 'idle'" }
  # The counted attempts in the latest quarantine record. The query counts them itself instead of
  # trusting the total that the record stores.
  recorded failure count:
    dependency: database
    query: >-
      select count(*) from (select * from quarantine where coalesce(job_id::text, message_id) = $1
                            order by id desc limit 1) q,
             jsonb_array_elements(q.attempts) a
      where (a ->> 'counted')::boolean and (a ->> 'series')::integer is not distinct from q.series
  # The attempts in that record that have both timestamps, an incarnation, a stage and a state.
  recorded attempt count:
    dependency: database
    query: >-
      select count(*) from (select * from quarantine where coalesce(job_id::text, message_id) = $1
                            order by id desc limit 1) q,
             jsonb_array_elements(q.attempts) a
      where num_nulls(a ->> 'received_at', a ->> 'ended_at', a ->> 'incarnation', a ->> 'stage', a ->> 'state') = 0
  recorded stage:
    dependency: database
    query: "select last_stage from quarantine where coalesce(job_id::text, message_id) = $1 order by id desc limit 1"
  stored content: { operator: show, path: $.content_base64, base64: true }
  stored body: { operator: show, path: $.body_base64, base64: true }
  stored failure count: { operator: show, path: $.counted }
  diagnostics: { operator: show, path: $.diagnostics }
  last stage: { operator: show, path: $.last_stage }
  label: { operator: show, path: $.label }
  first attempt state: { operator: show, path: "$.attempts[0].state" }
  first attempt stage: { operator: show, path: "$.attempts[0].stage" }
  first attempt error: { operator: show, path: "$.attempts[0].diagnostics" }
  cause: { operator: show, path: $.cause }
  verification note: { operator: show, path: $.checked }
  evidence: { operator: show, path: "$.evidence[0].what" }

# Expected differences from a run without faults. A fault leaves an extra attempt in the database,
# and a crash during a write to the partner quarantines the job.
explore:
  allowed: [quarantined]
  ignore:
    - attempts
    # A quarantine record holds a copy of the job's attempts, and their count.
    - quarantine.attempts
    - quarantine.counted
    - external_writes.number
    - results.number
    - outbox.failures
    - outbox.message_id
    # The health of each dependency, which any failed call changes.
    - dependencies.failing
    - dependencies.last_success_at
    - dependencies.outage_ended_at

# Deliberate bugs that `rehearse mutate` enables to check that the scenarios catch them.
mutants:
  build: [cargo build --quiet --bin document-service --features document-service/mutants]
  environment: { MUTANT: "${mutant}" }
  file: system/mutants/mutants.yaml

# Four parallel scenarios with 200 messages each take over a minute on two busy cores.
limits: { step: 3m, scenario: 5m, idle: 150s, build: 15m }
