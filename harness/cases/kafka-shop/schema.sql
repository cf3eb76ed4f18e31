create table seen (id text primary key);
create table stock (item text primary key, amount integer not null);
insert into stock values ('tea', 100);
