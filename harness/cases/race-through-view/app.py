"""Gives away the last seat. The check and the insert never name the same table."""
import os, sys
import jobs, store

IS_MYSQL = os.environ["DATABASE_URL"].startswith("mysql")
TABLES = [
    "create table tickets (id varchar(80) primary key, is_seated boolean)",
    "create table bookings (id varchar(80) primary key, is_seated boolean)",
    "create table notes (id varchar(80) primary key, is_seated boolean)",
    "create view seated as select id from tickets where is_seated",
    "create view availability as select 1 - count(*) as seats_left from seated",
]
ADD = "insert into tickets values (ticket, has_seat)"
ROUTINES = [
    f"create procedure add_ticket(ticket varchar(80), has_seat boolean) {ADD}",
    "create function seats() returns int reads sql data return (select seats_left from availability)",
    "create trigger issue after insert on bookings for each row call add_ticket(new.id, new.is_seated)",
] if IS_MYSQL else [
    f"create procedure add_ticket(ticket text, has_seat boolean) language sql as $$ {ADD} $$",
    "create function seats() returns int language sql return (select seats_left from availability)",
    """create function issue() returns trigger language plpgsql
        as $$ begin call add_ticket(new.id, new.is_seated); return new; end $$""",
    "create trigger issue after insert on bookings for each row execute function issue()",
]
COUNT = "select 1 - count(*) from tickets where is_seated"
CHECK, ACT = {
    "view": ("select seats_left from availability", "insert into tickets values (%s, %s)"),
    "trigger": (COUNT, "insert into bookings values (%s, %s)"),
    "routines": ("select seats()", "call add_ticket(%s, %s)"),
    # No job changes what the view shows, so there is nothing to race for.
    "unrelated": ("select seats_left from availability", "insert into notes values (%s, %s) on conflict do nothing"),
}[os.environ.get("VARIANT", "view")]


def handle(job):
    [seats] = db.execute(CHECK).fetchone()
    db.execute(ACT, [job["id"], seats > 0])


db = store.connect()
if sys.argv[1:] == ["migrate"]:
    for statement in TABLES + ROUTINES:
        db.execute(statement)
else:
    jobs.consume(handle)
