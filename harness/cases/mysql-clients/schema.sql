create table jobs (id bigint auto_increment primary key, body text not null);
create table ledger (id int auto_increment primary key, body text not null, at datetime(6) not null);
