create table invoices (customer text not null, period integer not null);

-- db-scheduler does not create its table.
create table scheduled_tasks (
  task_name text,
  task_instance text,
  task_data bytea,
  priority smallint,
  execution_time timestamptz not null,
  version bigint not null,
  picked boolean not null,
  picked_by text,
  last_heartbeat timestamptz,
  last_success timestamptz,
  last_failure timestamptz,
  consecutive_failures integer,
  primary key (task_name, task_instance)
);
