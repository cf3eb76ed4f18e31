-- Redefines the functions in PL/pgSQL, which caches query plans per session. As SQL functions,
-- they were planned on every call, and each message makes seven calls.
create or replace function lock_is_held(incarnation_number integer) returns boolean
language plpgsql volatile as $$ begin
    return exists (
        select 1 from pg_locks
        where locktype = 'advisory' and granted and objsubid = 2
          and database = (select oid from pg_database where datname = current_database())
          and classid::bigint = 7301 and objid::bigint = incarnation_number
    );
end $$;

create or replace function may_act(owner uuid) returns boolean
language plpgsql volatile as $$ begin
    return exists (
        select 1 from incarnations
        where id = owner and declared_dead_at is null
          and lease_until > clock_timestamp() and lock_is_held(number)
    );
end $$;

create or replace function is_dead(owner uuid, observer uuid) returns boolean
language plpgsql volatile as $$ begin
    return (
        select o.ended_at is not null
            or (not lock_is_held(o.number)
                and (o.beat_at >= pg_postmaster_start_time()
                     or pg_postmaster_start_time() + o.lease < clock_timestamp()))
            or (o.lease_until <= clock_timestamp()
                and j.lease_until > clock_timestamp()
                and j.connected_at + o.lease <= clock_timestamp())
        from incarnations o, incarnations j
        where o.id = owner and j.id = observer
    );
end $$;

-- Called before every receive. Only a plain index scan marks the dead entries of `attempts_in_flight`
-- as it passes them. Any other plan would reread them until the table is vacuumed.
create or replace function dead_with_open_attempts(observer uuid) returns setof incarnations
language plpgsql volatile set enable_bitmapscan = off set enable_seqscan = off as $$ begin
    return query
        select i.* from incarnations i
        where (i.declared_dead_at is not null or i.id <> observer)
          and exists (select 1 from attempts a where a.incarnation = i.id
                      and a.state in ('received', 'started'))
          and is_dead(i.id, observer);
end $$;

-- Matches the order in which rows are claimed, so that a claim does not sort the whole backlog.
drop index outbox_unsent;
create index outbox_unsent on outbox (next_try_at, id) where state = 'unsent';
