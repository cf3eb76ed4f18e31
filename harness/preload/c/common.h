/* The parts of the preloaded library share only these macros.
 *
 * This code runs inside other programs: it keeps errno, survives fork and signals, and allocates only
 * through dlsym. A part whose environment variable is not set passes every call on unchanged.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* The default model allocates on first use, which a signal handler must not do. */
#define THREAD_LOCAL static __thread __attribute__((tls_model("initial-exec")))
#define NEXT(name) ({ static __typeof__(name) *next; next ? next : (next = dlsym(RTLD_NEXT, #name)); })
