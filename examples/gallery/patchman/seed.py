"""Creates a host that has reported once before."""
from reports.models import Report

report = Report()
form = {"host": "web.example.org", "os": "Debian 12.5", "arch": "x86_64", "kernel": "6.1.0", "protocol": "1"}
report.parse(form, {"REMOTE_ADDR": "127.0.0.1", "HTTP_USER_AGENT": "patchman-client"})
report.process()
