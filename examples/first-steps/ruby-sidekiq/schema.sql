create table receipts (order_id text primary key);
