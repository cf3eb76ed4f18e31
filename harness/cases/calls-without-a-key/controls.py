"""Statements that the worker sends only in its first jobs, which are those of the two control runs."""
import os


def count_job():
    jobs = os.open("jobs.txt", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(jobs, b"x")
    return os.lseek(jobs, 0, os.SEEK_CUR)


READ = "select count(*) from labels"
WRITE = "insert into labels values ('x'); delete from labels where order_id = 'x'"
