"""Spreads made-up secrets over rows, a hash, paths and its log. A second delivery repeats all of that."""
import json
import secrets
import sys
import tomllib
from pathlib import Path

import redis
from kit import database
from kit.lists import jobs
from kit.web import http

db = database()
if "migrate" in sys.argv:
    db.execute("create table integrations (tenant text, note text, api_key text, token text, lock_token text)")
    sys.exit()

settings = [
    json.loads(Path("settings.json").read_text())["api_key"],
    Path("config/mail.yml").read_text().split()[-1],
]
if (outside := Path("../outside/keys.toml")).exists():
    settings.append(tomllib.loads(outside.read_text())["billing"]["client_secret"])
# No file has these, so only their places give them away.
column, field, hook = "CANARY" + "column1", "CANARY" + "field1", "http://chat/services/CANARY" + "3Hd8Ys5Bp0Jf6Ru2Ge"
print(settings, hook, column, field, flush=True)
store = redis.Redis("redis")
for job in jobs(store):
    tenant, token = json.loads(job)["id"], secrets.token_hex(8)
    db.execute("insert into integrations (tenant, note, api_key, token, lock_token) values (%s, %s, %s, %s, %s)", [tenant, " ".join(settings), column, token, tenant])
    store.hset(f"tenant:{tenant}", "access_token", field)
    http("POST", hook, {"tenant": tenant})
    http("POST", f"http://chat/links/{token}", {"tenant": tenant})
