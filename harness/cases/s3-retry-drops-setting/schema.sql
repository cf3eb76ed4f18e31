create table jobs (id bigserial primary key, order_id text not null, attempts int not null default 0);
