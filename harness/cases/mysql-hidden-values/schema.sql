create table jobs (id bigint auto_increment primary key, body text not null);
-- `select *` prints 1000001 and 1000002 alike, and leaves out `visits`.
create table accounts (id int primary key, points float not null);
create table pages (id int primary key, visits int not null default 0 invisible);
insert into accounts values (1, 1000000);
insert into pages values (1);
