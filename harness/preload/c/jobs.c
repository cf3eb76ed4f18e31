/* Asks a Python worker which jobs it has registered. REHEARSE_JOBS is the path of the file for their names. */
#include "common.h"

#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

/* A worker has imported its jobs by the time it connects to its broker, which is among its first connections. */
#define MAX_CONNECTIONS 16

/* It imports no library and calls none of their code, so the worker behaves as without it. */
static const char LIST_JOBS[] =
    "exec('''\n"
    "import os, sys\n"
    "try:\n"
    "    apps = getattr(sys.modules.get('celery._state'), '_apps', [])\n"
    "    names = {name for app in apps for name in app._tasks if not name.startswith('celery.')}\n"
    "    broker = getattr(sys.modules.get('dramatiq.broker'), 'global_broker', None)\n"
    "    names.update(getattr(broker, 'actors', []))\n"
    "    with open(os.environ['REHEARSE_JOBS'], 'a+', encoding='utf-8') as file:\n"
    "        file.seek(0)\n"
    "        file.write(str().join(name + os.linesep for name in names - set(file.read().splitlines())))\n"
    "except Exception:\n"
    "    pass\n"
    "''', {})";

static int on_audit_event(const char *event, void *arguments, void *data) {
    (void)arguments, (void)data;
    static int connections;
    if (connections == MAX_CONNECTIONS || strcmp(event, "socket.connect")) return 0;
    connections++;
    int (*run)(const char *) = dlsym(RTLD_DEFAULT, "PyRun_SimpleString");
    if (run) run(LIST_JOBS);
    return 0;
}

__attribute__((constructor)) static void start(void) {
    if (!getenv("REHEARSE_JOBS")) return;
    int (*add_hook)(__typeof__(on_audit_event) *, void *) = dlsym(RTLD_DEFAULT, "PySys_AddAuditHook");
    if (add_hook) add_hook(on_audit_event, NULL);
}
