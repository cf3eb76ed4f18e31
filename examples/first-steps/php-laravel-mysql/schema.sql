create table jobs (
  id bigint unsigned auto_increment primary key, queue varchar(255) not null, payload longtext not null,
  attempts tinyint unsigned not null, reserved_at int unsigned, available_at int unsigned not null,
  created_at int unsigned not null, index (queue)
);
create table shipments (order_id varchar(80) primary key);
