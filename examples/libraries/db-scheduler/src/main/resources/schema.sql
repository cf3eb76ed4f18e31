create table orders (reference text primary key, is_shipped boolean not null default false);
create table stock (product text primary key, copies integer);
insert into stock values ('book', 100);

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
