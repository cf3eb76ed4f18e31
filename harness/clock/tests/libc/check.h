/* A program that calls each function of the preloaded library, and prints what it observes.
 * tests/it/libc.rs expects the same lines with plain libc and with the library. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define COUNT(array) (sizeof array / sizeof *array)
#define MILLISECOND 1000000LL
#define SECOND 1000000000LL
#define HOUR (3600 * SECOND)
/* No call sets errno to this. */
#define UNTOUCHED EDOM

#define SHOW(expression) ({ \
    errno = UNTOUCHED; \
    long shown = (long)(expression); \
    printf(" [%s = %ld, errno %d]", #expression, shown, errno); })
#define AWAIT(condition) while (!(condition)) usleep(100)

/* The length of a wait that is meant to time out. It is long only if time is skipped. */
extern int64_t unit;
extern volatile sig_atomic_t handled;

int64_t read_clock(clockid_t clock);
struct timespec to_timespec(int64_t time);
struct timeval to_timeval(int64_t time);
void handle(int signal, void (*handler)(int), int flags);
void count_signal(int signal);
/* Returns the letter from /proc, or 0 if the thread is gone. */
char state_of(pid_t thread);
/* Sends the harness's signal, if there is a clock. The thread must not notice. */
void wake(pid_t process, pid_t thread);
void show_duration(int64_t start, int64_t expected);
void show_exit(pid_t child);
/* Runs `body` in its own process, and prints one line. `functions` lists the wrappers that it covers. */
void check(const char *functions, const char *scenario, void (*body)(void));

void check_waits(void);
void check_timers(void);
void check_others(void);
