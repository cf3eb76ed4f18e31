create table jobs (id text primary key);
create table invoices (job text);
create table workers as select now() as seen;
