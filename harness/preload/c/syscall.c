/* The calls that a program makes through `syscall`, as Rust, C++ and Erlang do for futexes. See clock.h.
 *
 * The waits do not use the wrappers of waits.c, because `syscall` is not a cancellation point. In each
 * helper, `timeout` is the index of that argument.
 */
#include "clock.h"

#include <linux/futex.h>
#include <sys/timerfd.h>

/* Older headers lack these. They are the same on all architectures. */
enum { EPOLL_PWAIT2 = 441, WAIT_FOR_FUTEXES = 449, LOCK_PI2 = 13 };

static long finish(struct wait *wait, long number, long *arguments, int timeout) {
    arguments[timeout] = (long)wait->timeout;
    return FINISH(wait, call_kernel(number, arguments));
}

static long wait_until(long number, long *arguments, int timeout, clockid_t clock) {
    struct wait wait;
    begin_until(&wait, clock, (struct timespec *)arguments[timeout]);
    return finish(&wait, number, arguments, timeout);
}

static long wait_for(long number, long *arguments, int timeout) {
    struct wait wait;
    begin_for(&wait, (struct timespec *)arguments[timeout]);
    return finish(&wait, number, arguments, timeout);
}

/* For a call that replaces its timeout with the time that is left. */
static long count_down(long number, long *arguments, int timeout) {
    struct timespec *length = (struct timespec *)arguments[timeout];
    struct wait wait;
    begin_for(&wait, length);
    long result = finish(&wait, number, arguments, timeout);
    if (wait.end) *length = unused_time(&wait, *length);
    return result;
}

/* For a call whose next argument gets the time that is left after a signal. */
static long sleep_for(long number, long *arguments, int timeout) {
    const struct timespec *length = (struct timespec *)arguments[timeout];
    struct timespec *unslept = (struct timespec *)arguments[timeout + 1];
    struct wait wait;
    begin_for(&wait, length);
    if (wait.end) arguments[timeout + 1] = 0;
    long result = finish(&wait, number, arguments, timeout);
    if (wait.end && unslept && result < 0 && errno == EINTR) *unslept = unused_time(&wait, *length);
    return result;
}

static long wait_for_millis(long number, long *arguments, int timeout) {
    struct wait wait;
    begin_for_millis(&wait, arguments[timeout]);
    long result;
    do {
        arguments[timeout] = millis_left(&wait);
        result = call_kernel(number, arguments);
    } while (resumes(&wait, result < 0 && errno == EINTR));
    return result;
}

static long futex(long *arguments) {
    int operation = arguments[1];
    switch (operation & FUTEX_CMD_MASK) {
    case FUTEX_WAIT: return wait_for(SYS_futex, arguments, 3);
    case FUTEX_LOCK_PI: return wait_until(SYS_futex, arguments, 3, CLOCK_REALTIME);
    case FUTEX_WAIT_BITSET:
    case FUTEX_WAIT_REQUEUE_PI:
    case LOCK_PI2:
        return wait_until(SYS_futex, arguments, 3, operation & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC);
    default: return call_kernel(SYS_futex, arguments);
    }
}

long syscall(long number, ...) {
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) arguments[index] = va_arg(list, long);
    va_end(list);
    if (!table) return call_kernel(number, arguments);
    switch (number) {
    case SYS_futex: return futex(arguments);
    case WAIT_FOR_FUTEXES: return wait_until(number, arguments, 3, arguments[4]);
    case SYS_nanosleep: return sleep_for(number, arguments, 0);
    case SYS_clock_nanosleep:
        if (counts_cpu(arguments[0])) break;
        if (arguments[1] & TIMER_ABSTIME) return wait_until(number, arguments, 2, arguments[0]);
        return sleep_for(number, arguments, 2);
    case SYS_ppoll: return count_down(number, arguments, 2);
    case SYS_pselect6: return count_down(number, arguments, 4);
    case SYS_epoll_pwait: return wait_for_millis(number, arguments, 3);
    case EPOLL_PWAIT2: return wait_for(number, arguments, 3);
    case SYS_rt_sigtimedwait: return wait_for(number, arguments, 2);
#if defined(__x86_64__)
    case SYS_poll: return wait_for_millis(number, arguments, 2);
    case SYS_epoll_wait: return wait_for_millis(number, arguments, 3);
#endif
    case SYS_clock_gettime:
        if (!arguments[1]) break;
        return clock_gettime(arguments[0], (void *)arguments[1]);
    case SYS_gettimeofday: return gettimeofday((void *)arguments[0], (void *)arguments[1]);
    case SYS_timerfd_gettime: return timerfd_gettime(arguments[0], (void *)arguments[1]);
    case SYS_timerfd_settime:
        return timerfd_settime(arguments[0], arguments[1], (void *)arguments[2], (void *)arguments[3]);
    }
    return call_kernel(number, arguments);
}
