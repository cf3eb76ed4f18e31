-- Each job's write to the external service. The row is committed before the request is sent.
-- If it is still `intended` when its owner dies, the outcome is unknown.
create table external_writes (
    job_id      uuid primary key references jobs,
    state       text not null
        check (state in ('intended', 'performed', 'not_performed', 'unknown')),
    message_id  text not null,
    number      integer not null,
    -- The extracted text, which lets `resolve done` complete the job without another write.
    text        text not null,
    answer      text,
    intended_at timestamptz not null default clock_timestamp(),
    answered_at timestamptz
);

-- Jobs and messages that need an operator's attention. Rows are never deleted.
create table quarantine (
    id            bigint generated always as identity primary key,
    message_id    text not null,
    label         text not null check (label in ('attempt limit', 'timed out', 'outcome unknown',
                                                 'undecodable', 'unknown job')),
    -- Null if the message has no known job.
    job_id        uuid references jobs,
    series        integer,
    -- The body of the queue message.
    body          bytea not null,
    -- The document, or the message body for a message without a job.
    content       bytea not null,
    media_type    text,
    counted       integer not null,
    last_stage    text,
    attempts      jsonb not null,
    diagnostics   text,
    quarantined_at timestamptz not null default now(),
    cause         text,
    cause_at      timestamptz,
    resolution    text check (resolution in ('done', 'not done')),
    checked       text,
    resolved_at   timestamptz,
    replayed_at   timestamptz
);
create unique index quarantine_of_job on quarantine (job_id, series) where job_id is not null;
create unique index quarantine_of_message on quarantine (message_id) where job_id is null;

-- Responses and reports that arrived after their attempt was closed.
create table evidence (
    id         bigint generated always as identity primary key,
    job_id     uuid not null references jobs,
    message_id text not null,
    number     integer not null,
    what       text not null,
    seen_at    timestamptz not null default now()
);

-- The audit log of operator commands.
create table operator_actions (
    id      bigint generated always as identity primary key,
    job_id  uuid references jobs,
    action  text not null,
    note    text,
    done_at timestamptz not null default now()
);
