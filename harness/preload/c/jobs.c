/* Asks a Python worker which jobs it has registered or scheduled. REHEARSE_JOBS is the path of the file for them.
   The engine's `registry.rs` describes its lines. */
#include "common.h"

#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

/* A worker has imported its jobs by the time it connects to its broker, which is among its first connections. */
#define MAX_CONNECTIONS 16

/* It imports no library and reads only settings that are already loaded, so the worker behaves as without it. */
static const char LIST_JOBS[] =
    "exec('''\n"
    "import os, sys\n"
    "def add(lines):\n"
    "    with open(os.environ['REHEARSE_JOBS'], 'a+', encoding='utf-8') as file:\n"
    "        file.seek(0)\n"
    "        file.write(str().join(line + os.linesep for line in set(lines) - set(file.read().splitlines())))\n"
    "def period(schedule):\n"
    "    if not hasattr(schedule, 'day_of_week'):\n"
    "        schedule = getattr(schedule, 'run_every', schedule)\n"
    "        return schedule.total_seconds() if hasattr(schedule, 'total_seconds') else schedule\n"
    "    if len(schedule.day_of_month) < 31 or len(schedule.month_of_year) < 12:\n"
    "        return 31 * 86400 * (13 - len(schedule.month_of_year))\n"
    "    times = sorted((d * 24 + h) * 60 + m for d in schedule.day_of_week for h in schedule.hour for m in schedule.minute)\n"
    "    return 60 * max(b - a for a, b in zip(times, times[1:] + [times[0] + 7 * 1440]))\n"
    "try:\n"
    "    apps = getattr(sys.modules.get('celery._state'), '_apps', [])\n"
    "    add(name for app in apps for name in app._tasks if not name.startswith('celery.'))\n"
    "    broker = getattr(sys.modules.get('dramatiq.broker'), 'global_broker', None)\n"
    "    add(getattr(broker, 'actors', []))\n"
    "    for entry in [entry for app in apps if app.configured for entry in app.conf.beat_schedule.values()]:\n"
    "        try:\n"
    "            dumps, seconds = sys.modules['json'].dumps, float(period(entry['schedule']))\n"
    "            args, kwargs = entry.get('args') or [], entry.get('kwargs') or {}\n"
    "            forms = [dumps([args, kwargs])[:-1], dumps(dict(args=args, kwargs=kwargs))[1:-1]]\n"
    "            add([dumps(dict(job=entry['task'], seconds=seconds, arguments=forms))])\n"
    "        except Exception:\n"
    "            pass\n"
    "except Exception:\n"
    "    pass\n"
    "''', {})";

static int on_audit_event(const char *event, void *, void *) {
    static int connections;
    if (connections == MAX_CONNECTIONS || strcmp(event, "socket.connect")) return 0;
    connections++;
    int (*run)(const char *) = dlsym(RTLD_DEFAULT, "PyRun_SimpleString");
    if (run) run(LIST_JOBS);
    return 0;
}

[[gnu::constructor]] static void start(void) {
    if (!getenv("REHEARSE_JOBS")) return;
    int (*add_hook)(typeof(on_audit_event) *, void *) = dlsym(RTLD_DEFAULT, "PySys_AddAuditHook");
    if (add_hook) add_hook(on_audit_event, nullptr);
}
