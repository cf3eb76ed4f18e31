//! Lists the objects of a database, so that DDL statements and large objects are compared too.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use rehearsal_core::state::{Record, Store};
use sqlx::postgres::PgConnection;

/// Selects the kind, name and definition of each permanent object that `initdb` did not create.
///
/// PostgreSQL numbers the names that it generates, so they can differ after a retry. Indexes and
/// constraints are therefore listed under the name of their table, and sequences of columns are
/// left out.
const OBJECTS_SQL: &str = r"
with spaces as (
    select oid, nspname, nspacl from pg_namespace
    where nspname <> 'information_schema' and nspname not like 'pg\_%'
), relations as (
    select oid, oid::regclass::text as name, relkind, relrowsecurity, relacl, relpartbound
    from pg_class where oid >= 16384 and relnamespace in (select oid from spaces)
), objects(kind, name, definition) as (
    select 'schema', nspname::text, nspacl::text from spaces
    union all
    select case relkind when 'S' then 'sequence' when 'v' then 'view' when 'c' then 'type'
        else 'table' end, name, concat_ws('; ',
        (select string_agg(concat_ws(' ', attname, format_type(atttypid, atttypmod),
                case when attnotnull then 'not null' end, attacl::text,
                (select 'default ' || regexp_replace(pg_get_expr(adbin, adrelid), '_seq\d+', '_seq')
                    from pg_attrdef where adrelid = attrelid and adnum = attnum)), ', ' order by attname)
            from pg_attribute
            where attrelid = r.oid and attnum > 0 and not attisdropped and relkind <> 'S'),
        case when relrowsecurity then 'row security' end, relacl::text,
        pg_get_expr(relpartbound, oid),
        (select 'child of ' || min(inhparent::regclass::text) from pg_inherits where inhrelid = r.oid),
        case when relkind in ('v', 'm') then pg_get_viewdef(oid) end)
    from relations r where relkind not in ('i', 'I') and not (relkind = 'S' and exists (
        select from pg_depend
        where classid = 'pg_class'::regclass and objid = r.oid and deptype in ('a', 'i')))
    union all
    select 'index', name, regexp_replace(pg_get_indexdef(indexrelid), 'INDEX .*? ON ', 'INDEX ON ')
        || case when indisvalid then '' else ' (invalid)' end
    from relations join pg_index on indrelid = oid
    union all
    select 'constraint', name, pg_get_constraintdef(c.oid)
    from relations r join pg_constraint c on conrelid = r.oid
    union all
    select 'trigger', name || '.' || tgname,
        pg_get_triggerdef(t.oid) || case tgenabled when 'D' then ' (disabled)' else '' end
    from relations r join pg_trigger t on tgrelid = r.oid where not tgisinternal
    union all
    select 'policy', name || '.' || polname, concat_ws('; ', polcmd, polroles::regrole[],
        pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid))
    from relations r join pg_policy on polrelid = r.oid
    union all
    select 'function', oid::regprocedure::text, concat_ws('; ', 'md5:' || md5(prosrc), proacl::text)
    from pg_proc where oid >= 16384 and pronamespace in (select oid from spaces)
    union all
    select 'type privileges', oid::regtype::text, typacl::text from pg_type where typacl is not null
    union all
    select 'default privileges', defaclnamespace::regnamespace::text,
        concat_ws('; ', defaclobjtype, defaclacl::text)
    from pg_default_acl
    union all
    select 'enum value', enumtypid::regtype::text, enumlabel::text from pg_enum
    union all
    select 'comment', (pg_identify_object(classoid, objoid, objsubid)).identity, description
    from pg_description where objoid >= 16384
    union all
    select 'large object', oid::text, (select length(b) || ' bytes, md5:' || md5(b) from lo_get(oid) b)
    from pg_largeobject_metadata where pg_has_role(lomowner, 'usage')
)
select kind, coalesce(name, ''), coalesce(definition, '') from objects";

/// The kind, name and definition of an object.
pub(super) type Object = (String, String, String);

/// The catalogs from which [`OBJECTS_SQL`] reads, each with a condition that spares a scan of the rows
/// of `initdb`, whose OIDs are below 16384.
const SOURCES: [(&str, &str); 16] = [
    ("pg_depend", "classid = 'pg_class'::regclass"),
    ("pg_namespace", "true"),
    ("pg_class", "true"),
    ("pg_type", "true"),
    ("pg_attribute", "attrelid >= 16384"),
    ("pg_attrdef", "true"),
    ("pg_inherits", "true"),
    ("pg_rewrite", "oid >= 16384"),
    ("pg_index", "true"),
    ("pg_constraint", "true"),
    ("pg_trigger", "true"),
    ("pg_policy", "true"),
    ("pg_proc", "oid >= 16384"),
    ("pg_default_acl", "true"),
    ("pg_enum", "true"),
    ("pg_description", "objoid >= 16384"),
];

/// Selects a text that every DDL statement changes, because it removes rows or writes them with its own
/// transaction ID. It selects `NULL` if there are large objects, whose content can change without DDL.
static VERSION_SQL: LazyLock<String> = LazyLock::new(|| {
    let sums = SOURCES.map(|(catalog, condition)| {
        format!(
            "(select count(*) || ':' || sum(xmin::text::int8) from {catalog} where {condition})"
        )
    });
    format!(
        "select case when not exists (select from pg_largeobject_metadata) then array[{}]::text end",
        sums.join(", ")
    )
});

#[derive(Clone)]
pub(super) struct Catalog {
    objects: Arc<[Object]>,
    /// See [`VERSION_SQL`].
    version: Option<String>,
}

impl Catalog {
    /// Reads the objects, unless they are still those of `known`. With a hundred tables, their definitions
    /// take longer to read than all changed rows.
    pub(super) async fn read(
        connection: &mut PgConnection,
        known: Option<&Self>,
    ) -> sqlx::Result<Self> {
        let version: Option<String> = sqlx::query_scalar(VERSION_SQL.as_str())
            .fetch_one(&mut *connection)
            .await?;
        if let Some(known) = known.filter(|known| version.is_some() && known.version == version) {
            return Ok(known.clone());
        }
        let objects = sqlx::query_as(OBJECTS_SQL).fetch_all(connection).await?;
        Ok(Self {
            objects: objects.into(),
            version,
        })
    }

    /// Returns the objects that differ from `template`, and the `extra` ones.
    pub(super) fn to_store(&self, template: &Self, extra: &[Object]) -> Store {
        let mut surplus: BTreeMap<&Object, isize> = BTreeMap::new();
        let current = self.objects.iter().chain(extra).map(|object| (object, 1));
        for (object, change) in current.chain(template.objects.iter().map(|object| (object, -1))) {
            *surplus.entry(object).or_default() += change;
        }
        let records = |sign: isize| {
            let objects = surplus
                .iter()
                .flat_map(|((kind, name, definition), count)| {
                    (0..count * sign).map(|_| Record::object(kind, name, definition))
                });
            objects.collect()
        };
        Store {
            removed: records(-1),
            ..Store::schema("pg_catalog".to_owned(), records(1))
        }
    }
}
