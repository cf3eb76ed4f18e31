"""Different ways for the packer to write an invoice. Some only appear to write one."""

import os
import urllib.parse

import psycopg


FORM = os.environ.get("DESK_FORM", "plain")

INSERT = "INSERT INTO invoices (order_number, amount) VALUES (%s, %s)"


def finish_order(desk, try_id, number):
    desk.execute("UPDATE orders SET state = 'invoiced' WHERE number = %s", number)
    desk.execute("UPDATE tries SET outcome = 'invoiced' WHERE id = %s", try_id)


def statements_by_form(number, amount):
    """Returns the statements of each form that runs inside the final transaction."""
    row = f"({number}, {amount})"
    cte = "WITH inserted AS ({} RETURNING 1) SELECT count(*) FROM inserted"
    empty_insert = f"INSERT INTO invoices (order_number, amount) SELECT {number}, {amount} WHERE false"
    into = "INTO {} (order_number, amount) VALUES " + row
    prepare = "PREPARE inv (bigint, bigint) AS INSERT INTO invoices VALUES ($1, $2)"
    return {
        "quoted": ['INSERT ' + into.format('"invoices"')],
        "qualified": ["INSERT " + into.format("PUBLIC.Invoices")],
        "commented": ["INSERT /* x */ " + into.format("invoices")],
        "literal": ["INSERT " + into.format("invoices")],
        "cte": [cte.format("INSERT " + into.format("invoices"))],
        "cte-twice": 2 * [cte.format("INSERT " + into.format("invoices") + " ON CONFLICT DO NOTHING")],
        "conflict-twice": 2 * ["INSERT " + into.format("invoices") + " ON CONFLICT DO NOTHING"],
        "execute": [prepare, f"EXECUTE inv {row}", "DEALLOCATE inv"],
        "cte-nothing": [cte.format(empty_insert)],
        "explain": ["EXPLAIN INSERT " + into.format("invoices")],
        "prepare-only": [prepare, "DEALLOCATE inv"],
        "in-a-comment": ["SELECT 1 /* insert into invoices */"],
        "in-a-literal": [f"UPDATE tries SET reached = 'insert into invoices' WHERE order_number = {number}"],
        "do-nothing": [f"DO $$ BEGIN {empty_insert}; END $$"],
        "insert-then-delete": ["INSERT " + into.format("invoices"),
                               f"DELETE FROM invoices WHERE order_number = {number}"],
        "temporary": ["CREATE TEMP TABLE IF NOT EXISTS invoices (order_number bigint, amount bigint)",
                      "INSERT " + into.format("invoices")],
    }


def write(desk, try_id, number, amount):
    execute = desk.database.execute
    statements = statements_by_form(number, amount).get(FORM)
    if statements is not None:
        with desk.database.transaction():
            for statement in statements:
                execute(statement)
            finish_order(desk, try_id, number)
    elif FORM == "deleted-later":
        with desk.database.transaction():
            desk.execute(INSERT, number, amount)
            finish_order(desk, try_id, number)
        desk.execute("DELETE FROM invoices WHERE order_number = %s", number)
    elif FORM == "of-another-order":
        with desk.database.transaction():
            desk.execute("INSERT INTO orders (ticket, article) SELECT 'other ' || number, article FROM orders WHERE number = %s", number)
            desk.execute("INSERT INTO invoices (order_number, amount) SELECT other.number, %s FROM orders own JOIN orders other"
                     " ON other.ticket = 'other ' || own.number WHERE own.number = %s", amount, number)
            finish_order(desk, try_id, number)
    elif FORM == "pipeline":
        with desk.database.pipeline(), desk.database.transaction():
            desk.execute(INSERT, number, amount)
            finish_order(desk, try_id, number)
    elif FORM == "savepoint":
        with desk.database.transaction():
            with desk.database.transaction():
                desk.execute(INSERT, number, amount)
            finish_order(desk, try_id, number)
    elif FORM == "savepoint-rolled-back":
        with desk.database.transaction():
            with desk.database.transaction():
                desk.execute(INSERT, number, amount)
                raise psycopg.Rollback()
            finish_order(desk, try_id, number)
    elif FORM == "many-in-one-query":
        execute(f"BEGIN; INSERT INTO invoices VALUES ({number}, {amount}); UPDATE orders SET"
                f" state = 'invoiced' WHERE number = {number}; COMMIT")
    elif FORM == "many-rolled-back":
        execute(f"BEGIN; INSERT INTO invoices VALUES ({number}, {amount}); ROLLBACK;"
                f" UPDATE orders SET state = 'invoiced' WHERE number = {number}")
    elif FORM in ("two-phase", "two-phase-undone"):
        execute("BEGIN")
        desk.execute(INSERT, number, amount)
        finish_order(desk, try_id, number)
        execute(f"PREPARE TRANSACTION 'order-{number}'")
        command = "COMMIT" if FORM == "two-phase" else "ROLLBACK"
        execute(f"{command} PREPARED 'order-{number}'")
    elif FORM == "other-database":
        url = urllib.parse.urlparse(os.environ["DESK_DATABASE"])
        with psycopg.connect(url._replace(path="/postgres").geturl(), autocommit=True) as other:
            other.execute("CREATE TABLE IF NOT EXISTS invoices (order_number bigint, amount bigint)")
            other.execute(INSERT, (number, amount))
        finish_order(desk, try_id, number)
    else:
        with desk.database.transaction():
            desk.execute(INSERT, number, amount)
            finish_order(desk, try_id, number)
