/* Makes a process follow the clock of its rehearsal.
 *
 * The library adds the offset from a shared table to every clock, and publishes the deadline of every
 * timed wait there. When the harness has changed the offset, it sends WAKE to a waiting thread, which
 * then computes its timeout again. The library decides nothing.
 *
 *   clock.c    the table, and the functions that read the time
 *   wake.c     how a thread waits, and how WAKE reaches it
 *   waits.c    the functions that wait
 *   sockets.c  reads and writes, which wait if their socket has a timeout
 *   timers.c   the timers that the kernel keeps
 *   syscall.c  the same calls through `syscall`
 *
 * Each wrapper needs a test in `tests/libc/` of the `clock` crate.
 */
#pragma once
#include "common.h"

#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <ucontext.h>

typedef int64_t nanos;
#define MICROSECOND 1000LL
#define MILLISECOND 1000000LL
#define SECOND 1000000000LL
/* A longer wait would overflow, and never ends anyway. */
#define MAX_SECONDS 4000000000LL

static inline nanos to_nanos(const struct timespec *time) {
    return time->tv_sec > MAX_SECONDS ? MAX_SECONDS * SECOND : time->tv_sec * SECOND + time->tv_nsec;
}

static inline struct timespec to_timespec(nanos time) {
    return time < 0 ? (struct timespec){0, 0} : (struct timespec){time / SECOND, time % SECOND};
}

static inline struct timespec from_timeval(struct timeval time) {
    return (struct timespec){time.tv_sec + time.tv_usec / 1000000, time.tv_usec % 1000000 * MICROSECOND};
}

static inline struct timeval to_timeval(struct timespec time) {
    return (struct timeval){time.tv_sec, time.tv_nsec / MICROSECOND};
}

static inline bool is_valid(const struct timespec *time) {
    return time && time->tv_sec >= 0 && time->tv_nsec >= 0 && time->tv_nsec < SECOND;
}

/* Skipped time uses no CPU, so these clocks are not shifted. */
static inline bool counts_cpu(clockid_t clock) {
    return clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
}

/* clock.c */

/* The `table` module of the `clock` crate has the same layout, and describes the fields. Times are
 * nanoseconds on the shifted monotonic clock. */
#define CAPACITY 1024
#define ALARM_OFFER (-1)
#define ALARM_CLAIMED (-2)
typedef _Atomic int64_t word;
struct entry {
    word thread, process, deadline, length, is_timer;
};
struct table {
    word offset, arrived, used, overflowed, alarm, alarm_signal, alarm_value, busy_until, proc_device, skippers;
    word arrivals[CAPACITY];
    struct entry entries[CAPACITY];
};

/* Null if the process follows no clock. */
INTERNAL extern struct table *table;

INTERNAL nanos read_clock(clockid_t clock);
INTERNAL nanos now(void);
INTERNAL int64_t own_process(void);
/* Returns null if the table is full. The harness then stops skipping. */
INTERNAL struct entry *publish(nanos deadline, nanos length, bool is_timer);
INTERNAL void withdraw(struct entry *entry);
INTERNAL void follow_database(const char *packet, ssize_t size);

/* wake.c */

struct deadline {
    nanos end; /* Zero if there is no deadline. */
    nanos length;
    nanos absolute; /* The time that the program has asked for, on the clock that it has chosen. */
};

/* One call of a function that waits. */
struct wait {
    /* The timeout to pass on. It is the program's own if that is null or invalid, or there is no clock. */
    const struct timespec *timeout;
    struct timespec left;
    nanos end;
    /* The wait that a signal handler has interrupted to make this call. */
    struct deadline outer;
    int saved_errno;
    bool has_mask;
    sigset_t mask;
    uint64_t outer_mask;
};

/* For a condition variable, which does not tell its clock. */
#define UNKNOWN_CLOCK INT_MAX

INTERNAL void begin_for(struct wait *wait, const struct timespec *length);
INTERNAL void begin_for_millis(struct wait *wait, int length);
INTERNAL void begin_until(struct wait *wait, clockid_t clock, const struct timespec *time);
/* Returns the signal mask to pass on to a call that replaces the thread's mask while it waits. */
INTERNAL const sigset_t *use_mask(struct wait *wait, const sigset_t *mask);
INTERNAL int millis_left(const struct wait *wait);
/* Returns the part of `length` that a wait with an `end` has not used. */
INTERNAL struct timespec unused_time(const struct wait *wait, struct timespec length);
/* Returns true, and updates the timeout, if only WAKE has interrupted the call. Otherwise ends the wait. */
INTERNAL bool resumes(struct wait *wait, bool is_interrupted);
/* Returns whether `signal` would run a handler of the program in the thread that WAKE has interrupted. */
INTERNAL bool is_handled(int signal, const ucontext_t *context);
INTERNAL void start_waking(void);
INTERNAL void republish_wait(void);

/* Repeats `call`, which reports its error in errno, until its wait is over. */
#define FINISH(wait, call) ({ \
    long outcome; \
    do outcome = (call); \
    while (resumes(wait, outcome == -1 && errno == EINTR)); \
    outcome; })

/* timers.c */

INTERNAL void update_timer(const struct entry *entry, const ucontext_t *context);
INTERNAL void adopt_alarm(void);
INTERNAL void forget_timers(void);
