/* Makes a process follow the clock of its rehearsal.
 *
 * It adds the offset from a shared table to every clock, and publishes the deadline of every timed
 * wait there. When the harness has changed the offset, it sends WAKE to a waiting thread, which then
 * computes its timeout again. The library decides nothing.
 *
 * REHEARSE_CLOCK=FILE makes a process follow that table. REHEARSE_CLOCKS=DIRECTORY makes a
 * PostgreSQL backend follow DIRECTORY/DATABASE.
 */
#include "common.h"

#include <linux/futex.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/select.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <time.h>

/* Linux never sends this signal, and programs do not use it. */
#define WAKE SIGSTKFLT
#define SECOND 1000000000LL
#define FOREVER (-1)
/* A longer wait would overflow, and never ends anyway. */
#define MAX_SECONDS 4000000000LL
#define MAX_TIMERS 32
#define ALARM (-1)
#define ALARM_OFFER (-1)

/* The `table` module of the `clock` crate has the same layout. Times are nanoseconds on the shifted monotonic clock. */
#define CAPACITY 1024
#define ID_BITS 24
typedef int64_t nanos;
typedef _Atomic int64_t word;
struct wait { word thread, process, deadline, length; };
struct table {
    word offset, arrived, used, overflowed, alarm, proc_device;
    word arrivals[CAPACITY];
    struct wait waits[CAPACITY];
};

/* A timer in the kernel: a timerfd, or ITIMER_REAL as the descriptor ALARM. */
struct timer { _Atomic int is_used; int descriptor; nanos interval; struct wait *wait; };

static struct table *table;
static const char *clocks;
static int (*next_clock_gettime)(clockid_t, struct timespec *);
static struct timer timers[MAX_TIMERS];
THREAD_LOCAL int64_t own_process, own_thread;
THREAD_LOCAL volatile sig_atomic_t was_woken;
/* The current wait for an absolute time. glibc reads `real` again after a signal. */
THREAD_LOCAL struct absolute { nanos shifted; struct timespec real; } *volatile absolute;

/* This library replaces `syscall`, and must work before `dlsym` does. */
static long kernel(long number, long a, long b, long c, long d, long e, long f) {
#if defined(__x86_64__)
    long result;
    register long r10 __asm__("r10") = d, r8 __asm__("r8") = e, r9 __asm__("r9") = f;
    __asm__ volatile("syscall" : "=a"(result)
                     : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
#else
    register long x8 __asm__("x8") = number, x0 __asm__("x0") = a, x1 __asm__("x1") = b,
        x2 __asm__("x2") = c, x3 __asm__("x3") = d, x4 __asm__("x4") = e, x5 __asm__("x5") = f;
    __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4), "r"(x5) : "memory");
    long result = x0;
#endif
    if (result >= 0 || result < -4095) return result;
    errno = -result;
    return -1;
}

static nanos to_nanos(const struct timespec *time) {
    return time->tv_sec > MAX_SECONDS ? MAX_SECONDS * SECOND : time->tv_sec * SECOND + time->tv_nsec;
}

static nanos micros_to_nanos(const struct timeval *time) {
    return to_nanos(&(struct timespec){time->tv_sec, time->tv_usec * 1000});
}

static struct timespec to_timespec(nanos time) {
    return time < 0 ? (struct timespec){0, 0} : (struct timespec){time / SECOND, time % SECOND};
}

static struct timeval to_timeval(nanos time) {
    return (struct timeval){to_timespec(time).tv_sec, to_timespec(time).tv_nsec / 1000};
}

/* Clocks */

/* No `dlsym` here: jemalloc reads the clock while `malloc` is not usable yet. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = next_clock_gettime ? next_clock_gettime(clock, time)
                                    : kernel(SYS_clock_gettime, clock, (long)time, 0, 0, 0, 0);
    int counts_cpu = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    if (result == 0 && table && !counts_cpu) *time = to_timespec(to_nanos(time) + table->offset);
    return result;
}

static nanos read_clock(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return to_nanos(&time);
}

static nanos now(void) { return read_clock(CLOCK_MONOTONIC); }

int gettimeofday(struct timeval *time, void *zone) {
    /* The header promises that `time` is not null, but callers pass null to get only the zone. */
    struct timeval *volatile output = time;
    if (zone) kernel(SYS_gettimeofday, 0, (long)zone, 0, 0, 0, 0);
    if (output) *output = to_timeval(read_clock(CLOCK_REALTIME));
    return 0;
}

time_t time(time_t *output) {
    time_t seconds = read_clock(CLOCK_REALTIME) / SECOND;
    if (output) *output = seconds;
    return seconds;
}

/* A condition variable does not tell its clock, but no machine has been up for 30 years. */
static nanos to_monotonic(nanos time) {
    return time > SECOND * SECOND ? time - read_clock(CLOCK_REALTIME) + now() : time;
}

/* The table */

/* `getpid` is relative to the PID namespace, and the harness may be outside it. The harness's /proc
 * shows its IDs. A container has another /proc, so it names its namespace for the harness to look up. */
static void identify(void) {
    char link[64] = {0}, *rest;
    struct stat file;
    int saved = errno, is_shared = stat("/proc", &file) == 0 && (int64_t)file.st_dev == table->proc_device;
    if (is_shared && readlink("/proc/thread-self", link, sizeof link - 1) > 0) {
        own_process = strtol(link, &rest, 10);
        own_thread = strtol(rest + strlen("/task/"), NULL, 10);
    } else if (stat("/proc/self/ns/pid", &file) == 0) {
        own_process = (int64_t)file.st_ino << ID_BITS | getpid();
        own_thread = (int64_t)file.st_ino << ID_BITS | kernel(SYS_gettid, 0, 0, 0, 0, 0, 0);
    } else {
        table->overflowed = 1;
    }
    errno = saved;
}

static struct wait *publish(nanos deadline) {
    uint64_t signals = 1ULL << (WAKE - 1);
    kernel(SYS_rt_sigprocmask, SIG_UNBLOCK, (long)&signals, 0, sizeof signals, 0, 0);
    if (!own_thread) identify();
    for (int64_t index = 0; index < CAPACITY; index++) {
        struct wait *wait = &table->waits[index];
        int64_t unused = 0, used = table->used;
        if (wait->thread || !atomic_compare_exchange_strong(&wait->thread, &unused, own_thread)) continue;
        while (used <= index && !atomic_compare_exchange_weak(&table->used, &used, index + 1)) {}
        wait->process = own_process;
        wait->length = deadline - now();
        wait->deadline = deadline;
        return wait;
    }
    table->overflowed = 1;
    return NULL;
}

static void withdraw(struct wait *wait) {
    /* A signal handler may have forked during the wait, and the entry is the parent's. */
    if (!wait || wait->process != own_process) return;
    wait->deadline = 0;
    wait->thread = 0;
}

/* Timers in the kernel */

static void forget(struct timer *timer) {
    struct wait *wait = __atomic_exchange_n(&timer->wait, NULL, __ATOMIC_SEQ_CST);
    if (!wait) return;
    withdraw(wait);
    timer->is_used = 0;
}

/* Records that a timer fires after `length`. A length of 0 disarms it. */
static void track(int descriptor, nanos length, nanos interval) {
    if (!own_thread) identify();
    for (struct timer *it = timers; it < timers + MAX_TIMERS; it++)
        if (it->wait && it->descriptor == descriptor) forget(it);
    for (struct timer *it = timers; length && it < timers + MAX_TIMERS; it++) {
        if (atomic_exchange(&it->is_used, 1)) continue;
        it->descriptor = descriptor;
        it->interval = interval;
        it->wait = publish(now() + length);
        return;
    }
    if (length) table->overflowed = 1;
}

static void rearm(struct timer *timer, struct wait *wait) {
    /* Both kinds of timer are four numbers: the interval and then the remaining time. */
    long value[4] = {0}, is_alarm = timer->descriptor == ALARM, id = is_alarm ? ITIMER_REAL : timer->descriptor;
    kernel(is_alarm ? SYS_getitimer : SYS_timerfd_gettime, id, (long)value, 0, 0, 0, 0);
    nanos remaining = wait->deadline - now();
    if (!value[2] && !value[3]) return forget(timer);
    /* Zero would disarm the timer. */
    struct timespec next = to_timespec(remaining < 1000 ? 1000 : remaining);
    value[2] = next.tv_sec;
    value[3] = next.tv_nsec / (is_alarm ? 1000 : 1);
    if (remaining <= 0) {
        /* A SIGALRM that arrives inside this handler interrupts no system call, although programs
         * rely on that. So the harness offers to send it later. */
        int64_t offer = ALARM_OFFER;
        if (is_alarm && atomic_compare_exchange_strong(&table->alarm, &offer, own_process))
            memcpy(value + 2, value, 2 * sizeof *value);
        else if (is_alarm)
            was_woken = 0;
        if (timer->interval) wait->deadline = now() + timer->interval;
        else forget(timer);
    }
    if (is_alarm) kernel(SYS_setitimer, id, (long)value, 0, 0, 0, 0);
    else kernel(SYS_timerfd_settime, id, 0, (long)value, 0, 0, 0);
}

int timerfd_settime(int descriptor, int flags, const struct itimerspec *value, struct itimerspec *old) {
    if (!table) return NEXT(timerfd_settime)(descriptor, flags, value, old);
    struct itimerspec relative = *value;
    nanos length = to_nanos(&value->it_value);
    if (length && (flags & TFD_TIMER_ABSTIME)) {
        length = to_monotonic(length) - now();
        if (length < 1) length = 1;
        relative.it_value = to_timespec(length);
    }
    int result = NEXT(timerfd_settime)(descriptor, 0, &relative, old);
    if (result == 0) track(descriptor, length, to_nanos(&value->it_interval));
    return result;
}

int setitimer(__itimer_which_t kind, const struct itimerval *value, struct itimerval *old) {
    int result = kernel(SYS_setitimer, kind, (long)value, (long)old, 0, 0, 0);
    if (table && result == 0 && value && kind == ITIMER_REAL)
        track(ALARM, micros_to_nanos(&value->it_value), micros_to_nanos(&value->it_interval));
    return result;
}

unsigned alarm(unsigned seconds) {
    struct itimerval value = {{0, 0}, {seconds, 0}}, old;
    setitimer(ITIMER_REAL, &value, &old);
    return old.it_value.tv_sec + (old.it_value.tv_usec > 0);
}

static void on_wake(int signal) {
    int saved = errno;
    (void)signal;
    was_woken = 1;
    if (absolute) absolute->real = to_timespec(absolute->shifted - table->offset);
    for (struct timer *it = timers; it < timers + MAX_TIMERS; it++) {
        struct wait *wait = it->wait;
        if (wait && wait->thread == own_thread) rearm(it, wait);
    }
    errno = saved;
}

/* Waits for a length of time */

/* Evaluates `call` with the time that is left in `left`, which is null for FOREVER. `rest` gets the
 * time that is left afterward. A wait without a timeout is wrapped too, to hide WAKE from it. */
#define WAIT_FOR(timeout, rest, call) ({ \
    nanos length = (timeout), deadline = length > 0 ? now() + length : 0; \
    struct wait *wait = deadline ? publish(deadline) : NULL; \
    long result; \
    do { \
        was_woken = 0; \
        struct timespec remaining = to_timespec(deadline ? deadline - now() : 0); \
        struct timespec *left = length < 0 ? NULL : &remaining; \
        result = (call); \
    } while (result < 0 && errno == EINTR && was_woken); \
    withdraw(wait); \
    rest = deadline ? deadline - now() : 0; \
    (void)rest; \
    result; })

static nanos from_millis(int millis) { return millis < 0 ? FOREVER : millis * 1000000LL; }
static int to_millis(const struct timespec *time) { return time ? (to_nanos(time) + 999999) / 1000000 : -1; }
static nanos from_timeout(const struct timespec *time) { return time ? to_nanos(time) : FOREVER; }

static int is_valid(const struct timespec *time) {
    return !time || (time->tv_sec >= 0 && time->tv_nsec >= 0 && time->tv_nsec < SECOND);
}

static const sigset_t *allow_wake(const sigset_t *blocked, sigset_t *copy) {
    if (!blocked) return NULL;
    *copy = *blocked;
    sigdelset(copy, WAKE);
    return copy;
}

int poll(struct pollfd *files, nfds_t count, int timeout) {
    nanos rest;
    if (!table) return NEXT(poll)(files, count, timeout);
    return WAIT_FOR(from_millis(timeout), rest, NEXT(poll)(files, count, to_millis(left)));
}

int ppoll(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *blocked) {
    nanos rest;
    sigset_t copy;
    if (!table || !is_valid(timeout)) return NEXT(ppoll)(files, count, timeout, blocked);
    return WAIT_FOR(from_timeout(timeout), rest, NEXT(ppoll)(files, count, left, allow_wake(blocked, &copy)));
}

/* A program that was built with _FORTIFY_SOURCE calls these two instead. */
int __poll_chk(struct pollfd *files, nfds_t count, int timeout, size_t size) {
    (void)size;
    return poll(files, count, timeout);
}

int __ppoll_chk(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *blocked,
                size_t size) {
    (void)size;
    return ppoll(files, count, timeout, blocked);
}

int epoll_pwait(int epoll, struct epoll_event *events, int count, int timeout, const sigset_t *blocked) {
    nanos rest;
    sigset_t copy;
    if (!table) return NEXT(epoll_pwait)(epoll, events, count, timeout, blocked);
    return WAIT_FOR(from_millis(timeout), rest,
                    NEXT(epoll_pwait)(epoll, events, count, to_millis(left), allow_wake(blocked, &copy)));
}

int epoll_wait(int epoll, struct epoll_event *events, int count, int timeout) {
    return epoll_pwait(epoll, events, count, timeout, NULL);
}

int pselect(int count, fd_set *reads, fd_set *writes, fd_set *errors, const struct timespec *timeout,
            const sigset_t *blocked) {
    nanos rest;
    sigset_t copy;
    if (!table || !is_valid(timeout)) return NEXT(pselect)(count, reads, writes, errors, timeout, blocked);
    return WAIT_FOR(from_timeout(timeout), rest,
                    NEXT(pselect)(count, reads, writes, errors, left, allow_wake(blocked, &copy)));
}

int select(int count, fd_set *reads, fd_set *writes, fd_set *errors, struct timeval *timeout) {
    nanos rest;
    if (!table || (timeout && (timeout->tv_sec < 0 || timeout->tv_usec < 0)))
        return NEXT(select)(count, reads, writes, errors, timeout);
    int ready = WAIT_FOR(timeout ? micros_to_nanos(timeout) : FOREVER, rest,
                         NEXT(pselect)(count, reads, writes, errors, left, NULL));
    if (timeout) *timeout = to_timeval(rest);
    return ready;
}

int sigtimedwait(const sigset_t *signals, siginfo_t *info, const struct timespec *timeout) {
    nanos rest;
    sigset_t copy;
    if (!table || !is_valid(timeout)) return NEXT(sigtimedwait)(signals, info, timeout);
    return WAIT_FOR(from_timeout(timeout), rest, NEXT(sigtimedwait)(allow_wake(signals, &copy), info, left));
}

int nanosleep(const struct timespec *duration, struct timespec *unslept) {
    nanos rest;
    if (!table || !duration || !is_valid(duration)) return NEXT(nanosleep)(duration, unslept);
    int outcome = WAIT_FOR(to_nanos(duration), rest, NEXT(nanosleep)(left, NULL));
    if (outcome < 0 && unslept) *unslept = to_timespec(rest);
    return outcome;
}

int usleep(useconds_t micros) {
    struct timespec duration = to_timespec(micros * 1000LL);
    return nanosleep(&duration, NULL);
}

unsigned sleep(unsigned seconds) {
    struct timespec duration = {seconds, 0};
    return nanosleep(&duration, &duration) < 0 ? duration.tv_sec : 0;
}

/* Waits until a point in time */

/* Evaluates `call` with the real time that corresponds to `time` in `until`. */
#define WAIT_UNTIL(time, call) ({ \
    const struct timespec *until = (time); \
    long result; \
    if (!table || !until || !is_valid(until)) { \
        result = (call); \
    } else { \
        struct absolute own = {to_nanos(until), {0, 0}}, *outer = absolute; \
        struct wait *wait = publish(to_monotonic(own.shifted)); \
        until = &own.real; \
        absolute = &own; \
        do { \
            was_woken = 0; \
            own.real = to_timespec(own.shifted - table->offset); \
            result = (call); \
        } while (was_woken && (result == EINTR || (result < 0 && errno == EINTR))); \
        absolute = outer; \
        withdraw(wait); \
    } \
    result; })

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *unslept) {
    if (flags & TIMER_ABSTIME) return WAIT_UNTIL(time, NEXT(clock_nanosleep)(clock, flags, until, NULL));
    int saved = errno, error = nanosleep(time, unslept) < 0 ? errno : 0;
    errno = saved;
    return error;
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *time) {
    static __typeof__(pthread_cond_timedwait) *current;
    /* On x86-64, `dlsym` can return a version from 2002 that has another `pthread_cond_t`. */
    if (!current) current = dlvsym(RTLD_NEXT, "pthread_cond_timedwait", "GLIBC_2.3.2");
    if (!current) current = NEXT(pthread_cond_timedwait);
    return WAIT_UNTIL(time, current(condition, mutex, until));
}

/* Defines a function whose last parameter is the absolute `time`. `arguments` passes `until`. */
#define DEFINE_WAIT_UNTIL(name, parameters, arguments) \
    int name parameters { return WAIT_UNTIL(time, NEXT(name) arguments); }
#define TIME const struct timespec *time

DEFINE_WAIT_UNTIL(pthread_cond_clockwait, (pthread_cond_t *it, pthread_mutex_t *mutex, clockid_t clock, TIME),
                  (it, mutex, clock, until))
DEFINE_WAIT_UNTIL(pthread_mutex_timedlock, (pthread_mutex_t *it, TIME), (it, until))
DEFINE_WAIT_UNTIL(pthread_mutex_clocklock, (pthread_mutex_t *it, clockid_t clock, TIME), (it, clock, until))
DEFINE_WAIT_UNTIL(pthread_rwlock_timedrdlock, (pthread_rwlock_t *it, TIME), (it, until))
DEFINE_WAIT_UNTIL(pthread_rwlock_timedwrlock, (pthread_rwlock_t *it, TIME), (it, until))
DEFINE_WAIT_UNTIL(pthread_timedjoin_np, (pthread_t it, void **value, TIME), (it, value, until))
DEFINE_WAIT_UNTIL(sem_timedwait, (sem_t *it, TIME), (it, until))
DEFINE_WAIT_UNTIL(sem_clockwait, (sem_t *it, clockid_t clock, TIME), (it, clock, until))

/* Rust and Erlang wait for futexes through this function. */
long syscall(long number, ...) {
    long a[6];
    nanos rest;
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) a[index] = va_arg(list, long);
    va_end(list);
    if (number == SYS_clock_gettime) return clock_gettime(a[0], (void *)a[1]);
    int operation = table && number == SYS_futex && a[3] ? (int)a[1] & FUTEX_CMD_MASK : -1;
    if (operation == FUTEX_WAIT)
        return WAIT_FOR(to_nanos((void *)a[3]), rest, kernel(number, a[0], a[1], a[2], (long)left, 0, 0));
    if (operation == FUTEX_WAIT_BITSET)
        return WAIT_UNTIL((void *)a[3], kernel(number, a[0], a[1], a[2], (long)until, a[4], a[5]));
    return kernel(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

/* Joining a clock */

static void arrive(void) {
    if (!table) return;
    /* A child inherits neither the parent's alarm nor its entries in the table. */
    memset(timers, 0, sizeof timers);
    identify();
    table->arrivals[atomic_fetch_add(&table->arrived, 1) % CAPACITY] = own_process;
}

static void follow(const char *path) {
    int saved = errno, file = open(path, O_RDWR | O_CLOEXEC);
    void *memory = file < 0 ? MAP_FAILED
                            : mmap(NULL, sizeof *table, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (file >= 0) close(file);
    if (memory != MAP_FAILED) {
        table = memory;
        sigaction(WAKE, &(struct sigaction){.sa_handler = on_wake, .sa_flags = SA_RESTART}, NULL);
        arrive();
    }
    errno = saved;
}

/* A PostgreSQL backend learns its database from the startup packet of protocol version 3. */
ssize_t recv(int socket, void *buffer, size_t size, int flags) {
    static const char key[] = "\0database";
    ssize_t count = NEXT(recv)(socket, buffer, size, flags);
    const char *packet = buffer;
    if (!clocks || count <= 8 || packet[count - 1] || memcmp(packet + 4, "\0\3", 2)) return count;
    const char *found = memmem(packet, count - 1, key, sizeof key);
    char path[PATH_MAX];
    if (found && !strchr(found + sizeof key, '/')
        && snprintf(path, sizeof path, "%s/%s", clocks, found + sizeof key) < PATH_MAX)
        follow(path);
    clocks = NULL;
    return count;
}

__attribute__((constructor)) static void start(void) {
    next_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    /* A server may overwrite its environment with its process title. */
    static char directory[PATH_MAX];
    const char *many = getenv("REHEARSE_CLOCKS"), *one = getenv("REHEARSE_CLOCK");
    if (many) clocks = strncpy(directory, many, sizeof directory - 1);
    if (one) follow(one);
    pthread_atfork(NULL, NULL, arrive);
}

/* The entry point. The harness runs the library as a program to see whether an image can load it. */
__attribute__((visibility("hidden"))) void probe(void) { kernel(SYS_exit_group, 0, 0, 0, 0, 0, 0); }
