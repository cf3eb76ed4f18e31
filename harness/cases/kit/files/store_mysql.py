"""Takes the place of store.py when a case runs on MySQL, and ports the few statements that differ."""
import json, os, re
from urllib.parse import urlsplit
import pymysql


class Cursor(pymysql.cursors.Cursor):
    def fetchone(self):
        return [json.loads(it) if str(it).startswith("{") else it for it in super().fetchone()]


class Connection(pymysql.Connection):
    def execute(self, statements, values=None):
        cursor = self.cursor(Cursor)
        for sql in filter(str.strip, statements.split(";")):
            sql = re.sub(r"insert (.*) on conflict do nothing", r"insert ignore \1", sql)
            sql = re.sub(r" text\b", " varchar(200)", sql).replace("jsonb", "json").replace("select from", "select 1 from")
            cursor.execute(sql, values)
        return cursor

    def __enter__(self):
        self.begin()
        return self

    def __exit__(self, error, *_):
        self.rollback() if error else self.commit()


def connect():
    url = urlsplit(os.environ["DATABASE_URL"])
    return Connection(host=url.hostname, port=url.port, user=url.username, password=url.password,
                      database=url.path[1:], autocommit=True)
