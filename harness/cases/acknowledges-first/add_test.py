"""Adds a test to the second shard that the first has not planned: `add_test.py plan|finding`."""
import json, sys
from pathlib import Path

shard = Path("2/2/latest")
if sys.argv[1] == "plan":
    plan = json.loads((shard / "plan.json").read_text())
    plan["tests"].append(plan["tests"][0] | {"location": "before an irregular call"})
    (shard / "plan.json").write_text(json.dumps(plan))
else:
    lines = (shard / "points.jsonl").read_text()
    outcome = json.loads(lines.splitlines()[0]) | {"mark": "lost"}
    outcome["test"]["location"] = "after an irregular call"
    (shard / "points.jsonl").write_text(f"{lines}{json.dumps(outcome)}\n")
