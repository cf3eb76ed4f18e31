-- The mode shared by all workers, in a single row. Precedence: stopped, paused, trial, normal.
create table fleet (
    only_row       boolean primary key default true check (only_row),
    -- Set if continuing would lose messages or quarantine too many jobs. Only an operator clears it.
    stopped_reason text,
    stopped_at     timestamptz,
    -- A dependency's name, `several crashes` or `operator`.
    paused_reason  text,
    paused_at      timestamptz,
    -- The number of messages that must still finish without a crash to end the trial.
    trial_left     integer,
    trial_at       timestamptz,
    -- The quarantine rate and the crash count ignore events before these times.
    brake_since    timestamptz not null default '-infinity',
    crashes_since   timestamptz not null default '-infinity'
);
insert into fleet default values;

-- The health of each dependency. A row is written only when its state changes, so workers
-- do not contend for it during normal operation.
create table dependencies (
    name            text primary key,
    failing         boolean not null default false,
    last_success_at timestamptz not null default '-infinity',
    -- Whether an outage has been declared since the last success.
    outage          boolean not null default false,
    -- An attempt that started before this time may still fail because of the outage.
    outage_ended_at timestamptz not null default '-infinity'
);
insert into dependencies (name) values ('document store'), ('external service');

create index jobs_ended on jobs (ended_at) where ended_at is not null;
