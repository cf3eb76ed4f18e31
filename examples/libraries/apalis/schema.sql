create table orders (reference text primary key, is_shipped boolean not null default false, is_quarantined boolean not null default false);
create table stock (product text primary key, copies integer);
create table unfinished (reference text primary key, starts integer not null);
insert into stock values ('book', 100);
