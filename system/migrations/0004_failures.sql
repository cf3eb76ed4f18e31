-- Jobs that the reconciler marked as failed after they reached the dead-letter queue.
create table failures (
    job_id     uuid not null references jobs,
    series     integer not null,
    message_id text not null,
    body       bytea not null,
    -- The number of attempts and the last error, or `never attempted`.
    summary    text not null,
    receives   integer,
    attempts   jsonb not null,
    failed_at  timestamptz not null default now(),
    primary key (job_id, series)
);
