# yaml-language-server: $schema=docs/manifest.schema.json
# What the harness knows of the document service. Nothing of it stands anywhere else.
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
          max_receives: ${setting.max receives}
          attempts: ${setting.attempt limit}
          setbacks: ${setting.expected setbacks}
      jobs-dead: {}
  document-store:
    protocol: http
    provide: stub
    routes:
      - { on: "GET /documents/{message}", reply: { status: 200, body: message } }
      - { on: GET /healthz, reply: { status: 200 } }
  outside:
    protocol: http
    provide: stub
    routes:
      - on: POST /notifications
        write: true
        job: { body: $.job_id }
        idempotency: { header: "${setting.honoured key header}" }
        reply: { status: 202 }
      - { on: GET /healthz, reply: { status: 200 } }

# Run once per run against the database that every rehearsal's own is copied from.
prepare:
  - command: [target/debug/document-service, migrate]
    environment: { DATABASE_URL: "${database.url}" }

settings:
  attempt limit: { default: 3, doc: Failed attempts of a job before it is quarantined. }
  concurrency: { default: 1, doc: How many messages one worker has in hand. }
  visibility timeout: { default: 30, doc: "Seconds a received message stays invisible." }
  retry backoff: { default: 0s, doc: The first wait after a failed attempt; SQS counts whole seconds. }
  outbox lag: { default: 1m, doc: How long a row may wait before the outbox counts as lagging. }
  trial length: { default: 5, doc: Messages that must end without a crash before a fleet on trial takes more than one. }
  quarantine share: { default: 100, doc: "Percentage of recent jobs quarantined at which the fleet stops; 100 is off." }
  quarantine capacity: { default: 1000, doc: Open records that quarantine holds. }
  lease: { default: 5s, doc: How long a silent worker counts as alive. }
  grace: { default: 5s, doc: How long work in hand may go on after SIGTERM. }
  publish batch: { default: 1, doc: How many rows the publisher sends in one call. }
  publish backoff: { default: 50ms, doc: The first wait after a send failed for a passing reason. }
  job deadline: { default: 1m, doc: How long one attempt may take before it is timed out. }
  database timeout: { default: 5s, doc: How long one statement may take. }
  outside timeout: { default: 5s, doc: How long the outside service may take to answer. }
  outside key header: { default: "", doc: The header that carries an idempotency key to the outside service. }
  honoured key header: { default: "", doc: The header whose idempotency keys the outside service honours; it performs every write if there is none. }
  reconcile again: { default: 1s, doc: After how long a dead letter whose job may still be committed is looked at again. }
  expected setbacks: { default: 0, doc: Receives beyond the attempts and their hand-over that the redrive policy must leave room for. }
  max receives: { default: 10, doc: Receives before SQS moves a message to the dead-letter queue. }

processes:
  api:
    command: [target/debug/document-service, api]
    environment:
      DATABASE_URL: ${database.url}
      LISTEN: ${listen}
      OUTBOX_LAG: ${setting.outbox lag}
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
      PUBLISH_BATCH: ${setting.publish batch}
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
      OUTSIDE_URL: ${outside.url}
      ATTEMPT_LIMIT: ${setting.attempt limit}
      CONCURRENCY: ${setting.concurrency}
      VISIBILITY_TIMEOUT: "${setting.visibility timeout}s"
      WAIT_TIME: 1s
      RETRY_BACKOFF: ${setting.retry backoff}
      GRACE: ${setting.grace}
      LEASE: ${setting.lease}
      TRIAL_LENGTH: ${setting.trial length}
      QUARANTINE_SHARE: ${setting.quarantine share}
      QUARANTINE_CAPACITY: ${setting.quarantine capacity}
      PROBE_INTERVAL: 50ms
      OUTAGE_PAUSE: 100ms
      JOB_DEADLINE: ${setting.job deadline}
      DATABASE_TIMEOUT: ${setting.database timeout}
      DATABASE_RETRY: 200ms
      QUEUE_PAUSE: 100ms
      OUTSIDE_TIMEOUT: ${setting.outside timeout}
      OUTSIDE_IDEMPOTENCY_HEADER: ${setting.outside key header}
      EXPECTED_EXTRA_RECEIVES: ${setting.expected setbacks}
    memory: 256MiB
    # It asks the fleet before each receive, and while the fleet is stopped it receives nothing.
    ready: { call: { dependency: database, statement: "paused_reason, trial_left from fleet" } }
  # Runs where a scenario starts it.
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
      RECONCILE_AGAIN: ${setting.reconcile again}
      DATABASE_RETRY: 200ms
      QUEUE_PAUSE: 100ms
      LEASE: ${setting.lease}
    ready: { call: { dependency: queue, action: ReceiveMessage } }

background:
  - process: publisher
    dependency: database
    statement: from outbox
    backlog: { dependency: database, query: "select count(*) from outbox where state = 'unsent'" }

# What the workers may take. A stop, or a person's pause, leaves messages in the queue.
consumption:
  process: worker
  mode:
    dependency: database
    query: >-
      select case when stopped_reason is not null then 'stopped'
                  when paused_reason = 'operator' then 'paused by an operator'
                  when paused_reason is not null then 'paused'
                  when trial_left is not null then 'trial' else 'normal' end as mode from fleet
  # A pending job without an owner waits in a queue for its next receive, which judges it.
  ownerless:
    dependency: database
    query: >-
      select count(*) from attempts a join jobs j on j.id = a.job_id
      where a.state in ('received', 'started') and not may_act(a.incarnation) and j.state <> 'pending'
  in_hand: ${setting.concurrency}
  normal: normal
  rests: [stopped, paused by an operator]
  paused: paused
  resumed: [resumed, resumed-by-operator]
  stopped: stopped

messages:
  submit:
    process: api
    request: POST /jobs
    headers: { Idempotency-Key: "${message.key}" }
    body: { document: "${message.name}", metadata: { sender: rehearsal, copies: [1, 2] } }
    job: { body: $.job_id }
    durable: submitted
  recognise:
    queue: [{ body: $.job_id }]
    database: any-bind
    document-store: [{ path: message }]
    outside: [{ body: $.job_id }]
  kinds:
    harmless: { content: features/content/harmless.txt, type: text/plain }
    page: { content: features/content/harmless.html, type: text/html }
    paper: { content: features/content/harmless.pdf, type: application/pdf }
    unreadable: { content: features/content/latin1.txt, type: image/x-unknown }
    malformed: { content: features/content/malformed.pdf, type: application/pdf }
    poison: { content: features/content/poison.pdf, type: application/pdf, kills: worker }
    explosive: { content: features/content/bomb.pdf, type: application/pdf, kills: worker }

stages:
  submitted:
    doc: The job and its outbox row are durable; the client does not know yet.
    process: api
    after: { dependency: database, transaction: insert into jobs }
    capture: { job: { statement: insert into jobs, bind: 1 } }
  recording:
    doc: The API is about to make the job and its outbox row durable.
    process: api
    before: { dependency: database, transaction: insert into jobs }
  sending:
    doc: The outbox row was read; the queue does not have the message yet.
    process: publisher
    before: { dependency: queue, action: SendMessage }
  accepted:
    doc: The queue took the message; the outbox row is not marked yet.
    process: publisher
    after: { dependency: queue, action: SendMessage }
  unsendable:
    doc: The queue refused the row for good; it is set aside in the outbox.
    process: publisher
    after: { dependency: database, transaction: "update outbox set state = 'unsendable'" }
  marked:
    doc: The outbox row is marked delivered.
    process: publisher
    after: { dependency: database, transaction: "update outbox set state = 'delivered'" }
  received:
    doc: The queue handed a message over; the worker does not know yet.
    process: worker
    after: { dependency: queue, action: ReceiveMessage }
  attempt-recorded:
    doc: The attempt's row is durable; nothing else happened.
    process: worker
    after: { dependency: database, transaction: insert into attempts }
  decoding:
    doc: The attempt's row is durable; nothing of the body was read yet.
    process: worker
    checkpoint: decoding
  started:
    doc: The attempt is started; the document was not asked for yet.
    process: worker
    after: { dependency: database, transaction: "set state = 'started'" }
  read:
    doc: The document store answered; the worker does not know yet.
    process: worker
    after: { dependency: document-store, request: "GET /documents/*" }
  processing:
    doc: The document was read; the parser is about to run.
    process: worker
    checkpoint: processing
  outside-intended:
    doc: The intent of the outside write is durable; the request has not left yet.
    process: worker
    after: { dependency: database, transaction: insert into outside_writes }
  outside-asked:
    doc: The request is about to reach the outside service.
    process: worker
    before: { dependency: outside, request: POST /notifications }
  outside-sent:
    doc: The outside service performed the write; the worker does not know yet.
    process: worker
    after: { dependency: outside, request: POST /notifications }
    capture: { key: { header: idempotency-key } }
  outside-answered:
    doc: The answer of the outside service is durable; the result is not.
    process: worker
    after: { dependency: database, transaction: update outside_writes w set }
  finishing:
    doc: The worker is about to write result and status.
    process: worker
    before: { dependency: database, statement: "update jobs set state = 'succeeded'" }
  committing:
    doc: Result and status are written; nothing of it is durable yet.
    process: worker
    before: { dependency: database, transaction: insert into results }
  committed:
    doc: Result and status are durable; the message is not deleted yet.
    process: worker
    after: { dependency: database, transaction: insert into results }
  charging:
    doc: A death is about to be put down to the message that was in hand.
    process: worker
    before: { dependency: database, transaction: "update attempts set state = $3, counted = $4, reason = $5, ended_at" }
  quarantined:
    doc: The quarantine record is durable; the message is not deleted yet.
    process: [worker, reconciler, operator]
    after: { dependency: database, transaction: insert into quarantine }
    capture: { label: { statement: insert into quarantine, bind: 2 } }
  stepped-back:
    doc: The received copy was no attempt (finished job, living owner, or hand-over).
    process: worker
    after: { dependency: database, transaction: "set state = 'stepped_back'" }
  paused:
    doc: The fleet's pause is durable; nothing may be received from here on.
    fleet: true
    process: worker
    after: { dependency: database, transaction: "update fleet set paused_reason = $1, paused_at" }
    capture: { reason: { statement: "update fleet set paused_reason = $1", bind: 1 } }
  deaths-blamed:
    doc: A dependency was ill when several messages killed workers; their charges are taken back.
    fleet: true
    process: worker
    after: { dependency: database, transaction: "where paused_reason = 'several crashes'" }
  resumed:
    doc: The end of the fleet's pause is durable.
    fleet: true
    process: worker
    after: { dependency: database, transaction: "update fleet set paused_reason = null" }
  stopped:
    doc: The fleet's stop is durable; only an operator resumes it.
    fleet: true
    process: worker
    after: { dependency: database, transaction: update fleet set stopped_reason = $1 }
    capture: { reason: { statement: update fleet set stopped_reason = $1, bind: 1 } }
  on-trial:
    doc: The fleet is on trial; a crash during a trial begins it anew.
    fleet: true
    process: worker
    after: { dependency: database, transaction: update fleet set trial_left = $2 }
  trial-over:
    doc: The last message that a trial needed ended without a crash.
    fleet: true
    process: worker
    after: { dependency: database, transaction: update fleet set trial_left = null }
  resumed-by-operator:
    doc: An operator's end of a stop or a pause is durable.
    fleet: true
    process: operator
    after: { dependency: database, transaction: update fleet set stopped_reason = null }
  replayed:
    doc: An operator's replay is durable; a new series of attempts begins.
    process: operator
    after: { dependency: database, transaction: series = series + 1 }
  stop-requested:
    doc: The worker was asked to stop, and that is durable.
    process: worker
    after: { dependency: database, transaction: set stop_requested_at }
  released:
    doc: The worker let its message be received again.
    process: worker
    after: { dependency: queue, action: ChangeMessageVisibility }
  received-dead:
    doc: The dead-letter queue handed a message over; the reconciler does not know yet.
    process: [reconciler, operator]
    after: { dependency: queue, action: ReceiveMessage, queue: jobs-dead }
  found-dead:
    doc: The reconciler found that nobody can commit the job any more; nothing of it is durable yet.
    process: [reconciler, operator]
    before: { dependency: database, transaction: insert into failures }
  given-up:
    doc: The job of a dead letter is failed; the message is not deleted yet.
    process: [reconciler, operator]
    after: { dependency: database, transaction: insert into failures }
  reconciled:
    doc: The dead letter was deleted.
    process: [reconciler, operator]
    after: { dependency: queue, action: DeleteMessage, queue: jobs-dead }
  deleted:
    doc: The queue deleted the message; the worker does not know yet.
    process: worker
    after: { dependency: queue, action: DeleteMessage }

totals:
  attempts started:
    witness: { add: [attempt-recorded], subtract: [stepped-back] }
    claim: { dependency: database, query: "select count(*) from attempts where state <> 'stepped_back'" }
  attempts counted:
    claim: { dependency: database, query: "select count(*) from attempts where counted" }
  completed:
    witness: { add: [committed], distinct: true }
    claim: { dependency: database, query: "select count(*) from results r join jobs j on j.id = r.job_id where r.message_id is not null and j.state = 'succeeded'" }
  quarantined:
    witness: { add: [quarantined], distinct: true, by: label }
    labels: [attempt limit, timed out, outcome unknown, undecodable, unknown job]
    claim: { dependency: database, query: "select label, count(distinct coalesce(job_id::text, message_id)) from quarantine group by label" }

  failed:
    witness: { add: [given-up], distinct: true }
    claim: { dependency: database, query: "select count(*) from failures" }
  unsendable:
    claim: { dependency: database, query: "select count(*) from outbox where state = 'unsendable'" }
  # Every document whose text can be read says this, and nothing more or less.
  results with another text:
    claim:
      dependency: database
      query: >-
        select count(*) from results where regexp_replace(trim(E' \n' from text), '\s+', ' ', 'g') not in
        ('Nothing in this document harms a parser. A second line, so that there is one.',
         '# Harmless Nothing in this document harms a parser.',
         'Nothing in this document harms a parser.')
    always: 0
  jobs and results that contradict each other:
    claim: { dependency: database, query: "select count(*) from jobs j full join results r on r.job_id = j.id where (j.state = 'succeeded') is distinct from (r.job_id is not null)" }
    always: 0
  results that their outside write does not bear out:
    claim:
      dependency: database
      query: >-
        select count(*) from results r left join outside_writes w using (job_id)
        where r.message_id is not null and (w.state is distinct from 'performed' or w.text <> r.text)
    always: 0
  jobs with other metadata than were sent:
    claim: { dependency: database, query: "select count(*) from jobs where metadata <> jsonb_build_object('sender', 'rehearsal', 'copies', array[1, 2])" }
    always: 0
  attempts left open by what has its end:
    claim:
      dependency: database
      query: >-
        select count(*) from attempts a left join jobs j on j.id = a.job_id
        where a.state in ('received', 'started')
          and (j.state <> 'pending' or j.id is null and exists (select 1 from quarantine q where q.message_id = a.message_id))
    always: 0

terminal:
  failed: { stage: given-up }
  completed: { stage: committed, requires_write: true }
  quarantined: { stage: quarantined }

# From here on a job may end once more.
replay: replayed

# Rests in the outbox, where a person sees it.
resting: [unsendable]

order:
  - { stage: marked, after: accepted }
  # Nothing is processed, and nothing leaves, without a row that says so.
  - { stage: processing, after: attempt-recorded }
  - { stage: processing, after: started }
  - { stage: outside-asked, after: outside-intended }

# Judged once everything is quiet: no attempt without a receive, and whatever ends at the
# limit had that many, and is kept whole.
attempts:
  started: attempts started
  exhausted:
    end: quarantined
    by: label
    label: attempt limit
    limit: ${setting.attempt limit}
    counted: counted on record
    content: content on record
    last_stage: stage on record

operator:
  reconcile:
    command: [target/debug/document-service, operator, reconcile, --json]
    environment:
      DATABASE_URL: ${database.url}
      QUEUE_ENDPOINT: ${queue.url}
      DEAD_LETTER_URL: ${queue.jobs-dead.url}
      DOCUMENT_STORE_URL: ${document-store.url}
      RECONCILE_AGAIN: ${setting.reconcile again}
      LEASE: ${setting.lease}
  outbox: { command: [target/debug/document-service, operator, outbox, --json], environment: { DATABASE_URL: "${database.url}" } }
  list: { command: [target/debug/document-service, operator, list, --json], environment: { DATABASE_URL: "${database.url}" } }
  show: { command: [target/debug/document-service, operator, show, "${message.job}", --json], environment: { DATABASE_URL: "${database.url}" } }
  cause: { command: [target/debug/document-service, operator, cause, "${message.job}", "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  resolve: { command: [target/debug/document-service, operator, resolve, "${message.job}", "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  done: { command: [target/debug/document-service, operator, resolve, "${message.job}", done], environment: { DATABASE_URL: "${database.url}" } }
  looked: { command: [target/debug/document-service, operator, resolve, "${message.job}", not-done, --checked, "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  found: { command: [target/debug/document-service, operator, resolve, "${message.job}", done, --checked, "${argument}"], environment: { DATABASE_URL: "${database.url}" } }
  status: { command: [target/debug/document-service, operator, status, --json], environment: { DATABASE_URL: "${database.url}" } }
  pause: { command: [target/debug/document-service, operator, pause], environment: { DATABASE_URL: "${database.url}" } }
  resume: { command: [target/debug/document-service, operator, resume], environment: { DATABASE_URL: "${database.url}" } }
  replay: { command: [target/debug/document-service, operator, replay, "${message.job}"], environment: { DATABASE_URL: "${database.url}" } }

observations:
  state: { dependency: database, query: "select state from jobs where id = $1::uuid" }
  client state: { process: api, request: "/jobs/${message.job}", json: $.state }
  client text: { process: api, request: "/jobs/${message.job}", json: $.text }
  client sender: { process: api, request: "/jobs/${message.job}", json: $.metadata.sender }
  client label: { process: api, request: "/jobs/${message.job}", json: $.label }
  client error: { process: api, request: "/jobs/${message.job}", json: $.error }
  given-up receives: { dependency: database, query: "select receives from failures where job_id = $1::uuid" }
  given-up attempts: { dependency: database, query: "select jsonb_array_length(attempts)::text from failures where job_id = $1::uuid" }
  unsendable rows: { process: api, request: /outbox, json: $.unsendable }
  outbox lags: { process: api, request: /outbox, json: $.lagging }
  unsent rows: { process: api, request: /outbox, json: $.unsent }
  records: { dependency: database, query: "select count(*) from quarantine where job_id = $1::uuid" }
  charges: { dependency: database, query: "select count(*) from attempts where job_id = $1::uuid and counted" }
  outbox rows: { dependency: database, query: "select count(*) from outbox where job_id = $1::uuid" }
  pause of a second: { dependency: database, query: "select (max(received_at) - min(received_at) >= interval '900 ms')::text from attempts where job_id = $1::uuid" }
  few failed sends: { dependency: database, query: "select (failures between 1 and 4)::text from outbox where job_id = $1::uuid" }
  three seconds unsent: { dependency: database, query: "select (min(created_at) <= now() - interval '3s')::text from outbox where job_id = $1::uuid and state = 'unsent'" }
  latest state: { dependency: database, query: "select state from attempts where job_id = $1::uuid order by received_at desc limit 1" }
  latest number: { dependency: database, query: "select max(number) from attempts where job_id = $1::uuid" }
  decisions: { dependency: database, query: "select string_agg(action, ', ' order by id) from operator_actions where job_id = $1::uuid" }
  publisher sessions: { dependency: database, query: "select count(*) from pg_stat_activity where datname = current_database() and application_name = 'document-service publisher' and state <> 'idle'" }
  # Of the latest record. What counted is told by the attempts in it, not by its own figure.
  counted on record:
    dependency: database
    query: >-
      select count(*) from (select * from quarantine where coalesce(job_id::text, message_id) = $1
                            order by id desc limit 1) q,
             jsonb_array_elements(q.attempts) a
      where (a ->> 'counted')::boolean and (a ->> 'series')::integer is not distinct from q.series
  # Whole ones: with times, incarnation, stage and end.
  attempts on record:
    dependency: database
    query: >-
      select count(*) from (select * from quarantine where coalesce(job_id::text, message_id) = $1
                            order by id desc limit 1) q,
             jsonb_array_elements(q.attempts) a
      where num_nulls(a ->> 'received_at', a ->> 'ended_at', a ->> 'incarnation', a ->> 'stage', a ->> 'state') = 0
  content on record:
    dependency: database
    query: "select encode(content, 'base64') from quarantine where coalesce(job_id::text, message_id) = $1 order by id desc limit 1"
    base64: true
  stage on record:
    dependency: database
    query: "select last_stage from quarantine where coalesce(job_id::text, message_id) = $1 order by id desc limit 1"
  stored content: { operator: show, path: $.content_base64, base64: true }
  stored body: { operator: show, path: $.body_base64, base64: true }
  attempts in quarantine: { operator: show, path: $.counted }
  last stage: { operator: show, path: $.last_stage }
  label: { operator: show, path: $.label }
  first end on record: { operator: show, path: "$.attempts[0].state" }
  first stage on record: { operator: show, path: "$.attempts[0].stage" }
  first error on record: { operator: show, path: "$.attempts[0].diagnostics" }
  cause on record: { operator: show, path: $.cause }
  checked on record: { operator: show, path: $.checked }
  evidence: { operator: show, path: "$.evidence[0].what" }

# A death leaves its attempt on record, and whoever died between the outside request and its
# answer leaves a message that only a person can judge.
explore:
  allowed: [quarantined]
  ignore: [attempts, outside_writes.number, results.number, outbox.failures, dependencies.last_success_at]

# What is built in on purpose, to see whether the features notice.
defects:
  build: [cargo build --quiet --bin document-service --features document-service/mutants]
  environment: { MUTANT: "${defect}" }
  file: system/mutants/mutants.yaml

# Four scenarios of 200 messages side by side take over a minute on two busy cores.
limits: { step: 3m, scenario: 5m, quiet: 150s, build: 15m }
