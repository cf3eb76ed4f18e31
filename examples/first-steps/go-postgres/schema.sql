create table jobs (id bigserial primary key, order_id text not null, done boolean not null default false);
