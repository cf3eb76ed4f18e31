-- Selects the fields of a `CatalogRow` for each object that can hide a table from a statement.
-- The objects of `initdb` have OIDs below 16384.
with relations as (
    select oid, relname::text as name, relkind from pg_class
    where oid >= 16384 and relkind in ('r', 'p', 'v', 'm', 'f') and relpersistence <> 't'
), hooks(kind, name, owner, columns, code) as (
    select e.kind, tgname::text, tgrelid, case e.kind when 'update' then tgattr::int2[] end,
        format('select %I()', proname)
    from pg_trigger join pg_proc p on p.oid = tgfoid
    join (values (4, 'insert'), (8, 'delete'), (16, 'update'), (32, 'truncate')) e(mask, kind)
        on tgtype & mask <> 0
    where not tgisinternal
    union all
    select (array['update', 'insert', 'delete'])[ascii(ev_type::text) - ascii('1')], rulename::text,
        ev_class, null, regexp_replace(pg_get_ruledef(oid), '^.*? TO ', 'select ')
    from pg_rewrite where oid >= 16384 and ev_type <> '1'
    union all
    select kind, polname::text, polrelid, null,
        concat_ws(' ', 'select', pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid))
    from pg_policy, unnest(array['select', 'insert', 'update', 'delete']) kind
    union all
    -- A default or a check can call a function.
    select kind, '', coalesce(adrelid, conrelid), null, format('select %I()', proname)
    from pg_depend d join pg_proc p on refclassid = 'pg_proc'::regclass and p.oid = refobjid
    left join pg_attrdef a on classid = 'pg_attrdef'::regclass and a.oid = objid
    left join pg_constraint c on classid = 'pg_constraint'::regclass and c.oid = objid,
    unnest(case when a.oid is null then array['insert', 'update'] else array['insert'] end) kind
    union all
    -- A foreign key can change the rows that refer to a changed one.
    select kind, '', confrelid, case kind when 'update' then confkey end, case
        when kind = 'truncate' then format('truncate %I', r.name)
        when kind = 'delete' and action = 'c' then format('delete from %I', r.name)
        else format('update %I set (%s) = null', r.name, (select string_agg(quote_ident(attname), ',')
            from pg_attribute where attrelid = conrelid and attnum = any(conkey))) end
    from pg_constraint join relations r on r.oid = conrelid,
    lateral (values ('delete', confdeltype), ('update', confupdtype), ('truncate', 'c')) e(kind, action)
    where contype = 'f' and action in ('c', 'n', 'd')
    union all
    select 'refresh', '', oid, null, pg_get_viewdef(oid) from relations where relkind = 'm'
), objects(kind, name, owner, columns, code) as (
    select kind, h.name, r.name, (select string_agg(attname, ',') from pg_attribute
        where attrelid = owner and attnum = any(columns)), code
    from hooks h join relations r on r.oid = owner
    union all
    select 'view', name, '', '', pg_get_viewdef(oid) from relations where relkind = 'v'
    union all
    select 'partition', c.name, p.name, '', ''
    from pg_inherits join relations c on c.oid = inhrelid join relations p on p.oid = inhparent
    union all
    -- Compiled functions, such as `uuid_generate_v4`, count as built in unless they take a query.
    select 'routine', proname::text, '', '', case
        when prosqlbody is not null then pg_get_function_sqlbody(p.oid)
        when lanname in ('sql', 'plpgsql') then prosrc end
    from pg_proc p join pg_language l on l.oid = prolang
    where p.oid >= 16384 and (lanname in ('sql', 'plpgsql')
        or lanname not in ('c', 'internal') and provolatile <> 'i'
        or proname ~ '^(dblink|crosstab|connectby)')
)
select kind, name, owner, coalesce(columns, ''), coalesce(code, '') from objects
