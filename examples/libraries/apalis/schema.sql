create table orders (reference text primary key, is_shipped boolean not null default false);
create table stock (product text primary key, copies integer);
insert into stock values ('book', 100);
