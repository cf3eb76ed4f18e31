create type state as enum ('new', 'taken', 'done', 'failed');
create table jobs (id bigint generated always as identity primary key, name text not null, state state not null default 'new',
  shard text default 'shard-1', due date default '2030-10-11');
