create table jobs (id bigint generated always as identity (start with 100001) primary key, name text not null);
create table results (job bigint primary key);

create procedure work(job bigint, store_result bool) language plpgsql as $$
begin
  delete from jobs where id = job;
  insert into results select job where store_result;
  commit;
  perform pg_sleep(1);
end $$;
