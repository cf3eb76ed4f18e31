create table attempts (id text not null);
create table payments (id text primary key);
create table quarantine (id text primary key);
