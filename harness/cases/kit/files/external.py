"""Helps a case's `check.py` to run a system beside a server that holds other data.

As a program, this is that system. It passes each of its arguments to the case's `send`, and ignores
errors, so that only the harness can notice a refusal.
"""
import atexit, json, os, signal, socket, subprocess, sys, time
from pathlib import Path


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def wait_for(attempt):
    deadline = time.monotonic() + 180
    while True:
        try:
            return attempt()
        except Exception:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def serve(command, stop=signal.SIGTERM, **options):
    server = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options)
    atexit.register(server.wait)
    atexit.register(server.send_signal, stop)


def start(dependency, prepare=(), job=()):
    def command(role, calls):
        environment = {"SERVER": "${server.url}", "JOBS": "${jobs.url}"}
        return {"command": ["python3", "external.py", role, *calls], "environment": environment}

    manifest = {
        "version": 1,
        "name": "external",
        "dependencies": {
            "server": {"provide": "external", **dependency},
            "jobs": {"protocol": "redis", "provide": "embedded", "queues": {"jobs": {"list": "jobs", "processing": "busy"}}},
        },
        "files": {"allow": ["."]},
        "prepare": [command("prepare", prepare)],
        "processes": {"worker": {**command("work", job), "consumes": "jobs/jobs", "ready_within": "1m"}},
        "messages": {"submit": {"queue": "jobs/jobs", "body": {"id": "${message.key}"}}},
    }
    Path("external.yaml").write_text(json.dumps(manifest, indent=1))
    arguments = "explore --fault kill --jobs 2 --manifest external.yaml".split()
    return subprocess.Popen([os.environ["REHEARSE"], *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def expect(code, run, texts=()):
    output = run.communicate()[0]
    print(output)
    assert run.returncode == code, run.returncode
    unwrapped = " ".join(output.replace("│", "").split())
    for text in texts:
        assert text in unwrapped, text


def passes(dependency, **calls):
    Path("errors").write_text("")
    expect(0, start(dependency, **calls))
    assert not Path("errors").read_text(), Path("errors").read_text()


def refuses(dependency, calls):
    """`calls` maps each call to a part of the message that must report it."""
    for role in ("prepare", "job"):
        expect(3, start(dependency, **{role: calls}), ["on an external server", *calls.values()])


def crash(dependency):
    """Kills the harness in the middle of a job."""
    run = start(dependency, job=["hang"])
    try:
        wait_for(Path("hanging").stat)
    finally:
        run.kill()
        run.wait()


def send_all(send, calls):
    for call in calls:
        if call == "hang":
            Path("hanging").touch()
            signal.pause()
        try:
            send(os.environ["SERVER"], call)
        except Exception as error:
            with open("errors", "a") as errors:
                print(call, error, file=errors)


if __name__ == "__main__":
    import redis
    from check import send

    if sys.argv[1] == "prepare":
        sys.exit(send_all(send, sys.argv[2:]))
    jobs = redis.Redis.from_url(os.environ["JOBS"])
    while True:
        if job := jobs.lindex("busy", 0) or jobs.brpoplpush("jobs", "busy", 1):
            send_all(send, sys.argv[2:])
            jobs.set("done", 1)
            jobs.lrem("busy", 1, job)
