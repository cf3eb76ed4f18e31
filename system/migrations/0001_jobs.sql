-- Submitted jobs and their states.
create table jobs (
    id           uuid primary key,
    -- The client's idempotency key. A retry with the same key finds the same job.
    request_key  text not null unique,
    -- The digest of the request's canonical JSON, used to reject a key that is reused with different content.
    request_hash bytea not null,
    document     text not null,
    metadata     jsonb,
    state        text not null default 'pending'
        check (state in ('pending', 'succeeded', 'failed', 'quarantined')),
    label        text,
    -- Incremented by each replay. Failures are counted per series.
    series       integer not null default 1,
    submitted_at timestamptz not null default now(),
    ended_at     timestamptz
);

-- Messages to send to the queue. Each row is written in the same transaction as its job.
create table outbox (
    id          bigint generated always as identity primary key,
    job_id      uuid not null references jobs,
    body        text not null,
    state       text not null default 'unsent'
        check (state in ('unsent', 'delivered', 'unsendable')),
    -- The number of times that the queue rejected this message.
    rejections    integer not null default 0,
    -- The number of transient send failures.
    failures    integer not null default 0,
    next_try_at timestamptz not null default now(),
    last_error  text,
    message_id  text,
    created_at  timestamptz not null default now(),
    settled_at  timestamptz
);
create index outbox_unsent on outbox (next_try_at) where state = 'unsent';
create index outbox_of_job on outbox (job_id);

-- The extracted text. The primary key prevents a second result for a job.
create table results (
    job_id     uuid primary key references jobs,
    text       text,
    -- The attempt that produced the result, or null if an operator completed the job.
    message_id text,
    number     integer,
    saved_at   timestamptz not null default now()
);
