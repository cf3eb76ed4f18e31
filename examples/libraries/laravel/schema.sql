create table orders (reference text primary key, status text not null default 'new');
create table stock (product text primary key, copies integer);
insert into stock values ('book', 100);
