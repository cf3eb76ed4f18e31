"""Reads every row that a test sees.

It uses the test's own raw connection. Another one would not see the open transaction, and the ORM would
count the queries.
"""
import contextlib
import json
import os
import sys

from .hooks import SETTINGS

# These describe the schema, which the manifest's `prepare` commands create.
MIGRATION_TABLES = ("django_migrations", "alembic_version")

POSTGRES_TABLES = """
    select case nspname when 'public' then '' else nspname || '.' end || relname, c.oid::regclass::text,
           case when relkind = 'p' or pg_relation_size(c.oid) > 0 then array(
               select attname::text from pg_attribute
               where attrelid = c.oid and attnum > 0 and not attisdropped and attgenerated = '') end
    from pg_class c join pg_namespace n on n.oid = relnamespace
    where relkind in ('r', 'p') and not relispartition and nspname !~ '^(pg_|information_schema)'
      and not exists (select from pg_depend where classid = 'pg_class'::regclass and objid = c.oid and deptype = 'e')"""
SQLITE_COLUMNS = """
    select t.name, c.name from sqlite_master t, pragma_table_info(t.name) c
    where t.type = 'table' and t.name not like 'sqlite_%'"""
MYSQL_COLUMNS = """
    select table_name, column_name from information_schema.columns join information_schema.tables using (table_schema, table_name)
    where table_schema = database() and table_type = 'BASE TABLE' and extra not regexp ' GENERATED'"""

# The connections of SQLAlchemy that the current test has used, with the latest last.
connections = {}


def query(connection, sql):
    with contextlib.closing(connection.cursor()) as cursor:
        cursor.execute(sql)
        return cursor.fetchall() if cursor.description else []


def quote(name, mark):
    return mark + name.replace(mark, 2 * mark) + mark


@contextlib.contextmanager
def leaving_no_trace(connection):
    """Keeps locks and errors in PostgreSQL from reaching the test's transaction."""
    is_in_transaction = connection.info.transaction_status != 0
    if is_in_transaction:
        query(connection, "savepoint rehearse")
    try:
        yield
    finally:
        if is_in_transaction:
            query(connection, "rollback to rehearse")
            query(connection, "release rehearse")
        else:
            connection.rollback()


def read_postgres(connection):
    with leaving_no_trace(connection):
        listed = query(connection, POSTGRES_TABLES)
        tables = {name: {} for name, _, _ in listed}
        # One query for all tables is several times faster than one for each.
        parts = []
        for index, (_, sql_name, columns) in enumerate(listed):
            if columns:
                values = ", ".join(quote(column, '"') + "::text" for column in columns)
                parts.append(f"select {index}, json_agg(array[{values}])::text from {sql_name} having count(*) > 0")
        for index, rows in query(connection, " union all ".join(parts)) if parts else []:
            name, _, columns = listed[index]
            tables[name] = {"columns": columns, "rows": json.loads(rows)}
    return tables


def to_text(value):
    if isinstance(value, (bytes, bytearray)):
        return f"\\x{value.hex()}"
    return None if value is None else str(value)


def read_each_table(connection, columns_query):
    tables = {}
    for table, column in query(connection, columns_query):
        tables.setdefault(table, {"columns": []})["columns"].append(column)
    for name, table in tables.items():
        columns = ", ".join(quote(column, "`") for column in table["columns"])
        rows = query(connection, f"select {columns} from {quote(name, '`')}")
        table["rows"] = [[str(int(value)) if isinstance(value, bool) else to_text(value) for value in row] for row in rows]
    return tables


def read_raw(vendor, connection):
    if vendor == "postgresql":
        tables = read_postgres(connection)
    else:
        tables = read_each_table(connection, {"sqlite": SQLITE_COLUMNS, "mysql": MYSQL_COLUMNS, "mariadb": MYSQL_COLUMNS}[vendor])
    return {name: table for name, table in tables.items() if name not in MIGRATION_TABLES}


def read_django(database):
    name = str(database.settings_dict["NAME"])
    chosen_name = database.settings_dict["TEST"]["NAME"]
    # A parallel runner appends a number to the name.
    prefixes = ("test_", ":memory:", "file:memorydb", os.path.splitext(str(chosen_name or "test_"))[0])
    if not name.startswith(prefixes):
        raise PermissionError(f"`{name}` is not a test database")
    tables = read_raw(database.vendor, database.connection)
    if database.vendor != "postgresql" and SETTINGS["database"] == "postgres":
        add_duration_units(tables)
    return tables


def add_duration_units(tables):
    """Other databases have a duration in microseconds, which PostgreSQL would take for seconds."""
    from django.apps import apps

    for model in apps.get_models():
        table = tables.get(model._meta.db_table, {"rows": []})
        for field in model._meta.local_concrete_fields:
            if field.get_internal_type() == "DurationField":
                for row in table["rows"]:
                    index = table["columns"].index(field.column)
                    row[index] = row[index] and f"{row[index]} microseconds"


def observe_sqlalchemy():
    from sqlalchemy import event
    from sqlalchemy.engine import Engine

    @event.listens_for(Engine, "before_cursor_execute")
    def remember(connection, *_):
        connections.pop(connection, None)
        connections[connection] = None


def read_sqlalchemy():
    latest = list(connections)[-1]
    if latest.dialect.is_async:
        raise NotImplementedError("asynchronous engines are not supported; run `rehearse harvest` without a command")
    # An open connection may have uncommitted rows. On SQLite, the return of another would roll them back.
    for connection in reversed(list(connections)):
        if not connection.closed:
            return read_raw(connection.dialect.name, connection.connection.dbapi_connection)
    with latest.engine.connect() as connection:
        return read_raw(connection.dialect.name, connection.connection.dbapi_connection)


def read():
    """Returns the tables of a sample. A test without a database has none."""
    django = sys.modules.get("django.db")
    if django and sys.modules["django.conf"].settings.configured and django.connection.connection:
        return read_django(django.connection)
    return read_sqlalchemy() if connections else {}
