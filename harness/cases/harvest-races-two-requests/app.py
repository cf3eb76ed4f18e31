import http.server
import sys

import psycopg2


def sql(statement: str, *values: object) -> list[tuple] | None:
    connection = psycopg2.connect("postgresql://app@localhost/app")
    connection.autocommit = True
    cursor = connection.cursor()
    cursor.execute(statement, values)
    rows = cursor.fetchall() if cursor.description else None
    connection.close()
    return rows


class Api(http.server.BaseHTTPRequestHandler):
    def do_PUT(self) -> None:
        _, _, feed, action = self.path.split("/")
        if action == "refresh":
            [(title,)] = sql("select title from feeds where id = %s", feed)
            sql("select count(*) from feeds where title = %s", title)
            sql("update feeds set title = %s, is_fresh = true where id = %s", title, feed)
        else:
            sql("update feeds set title = 'mine' where id = %s", feed)
        self.send_response(204)
        self.end_headers()


if "migrate" in sys.argv:
    sql("create table feeds (id int primary key, title text, is_fresh boolean)")
    sql("insert into feeds values (1, 'first', false), (2, 'second', false)")
else:
    http.server.ThreadingHTTPServer(("127.0.0.1", 8000), Api).serve_forever()
