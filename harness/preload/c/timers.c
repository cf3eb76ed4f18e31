/* The timers that the kernel keeps: alarms, timer files and POSIX timers. See clock.h.
 *
 * The kernel counts them down in real time. On WAKE, the time that has been skipped since is taken off.
 */
#include "clock.h"

#include <sys/ioctl.h>
#include <sys/timerfd.h>

#define MAX_TIMERS 256
/* From <linux/timerfd.h>, which conflicts with libc's headers. */
#define SET_TICKS _IOW('T', 0, uint64_t)
/* The real time that a thread gets to return from WAKE to its call, before a signal that the kernel sends. */
#define SIGNAL_DELAY MILLISECOND

enum kind { UNUSED, ALARM, TIMER_FILE, POSIX_TIMER };

static struct timer {
    enum kind kind;
    intptr_t id;
    nanos offset; /* The clock's offset when the kernel's timer was set. */
    struct entry *entry; /* Null while the timer is disarmed. */
    int signal; /* What a POSIX timer sends to the whole process, or zero. */
    union sigval value;
} timers[MAX_TIMERS];
static atomic_flag is_locked;

/* Signal handlers set timers too, so none may run meanwhile. Returns the mask for `unlock`. */
static uint64_t lock(void) {
    uint64_t all = UINT64_MAX;
    uint64_t mask;
    KERNEL(SYS_rt_sigprocmask, SIG_SETMASK, (long)&all, (long)&mask, sizeof mask);
    while (atomic_flag_test_and_set(&is_locked)) KERNEL(SYS_sched_yield, 0);
    return mask;
}

static void unlock(uint64_t mask) {
    atomic_flag_clear(&is_locked);
    KERNEL(SYS_rt_sigprocmask, SIG_SETMASK, (long)&mask, 0, sizeof mask);
}

/* One interface to the three kinds */

static struct itimerspec from_itimerval(struct itimerval value) {
    return (struct itimerspec){from_timeval(value.it_interval), from_timeval(value.it_value)};
}

static struct itimerval to_itimerval(struct itimerspec value) {
    return (struct itimerval){to_timeval(value.it_interval), to_timeval(value.it_value)};
}

static int get_real(enum kind kind, intptr_t id, struct itimerspec *value) {
    if (kind == TIMER_FILE) return NEXT(timerfd_gettime)(id, value);
    if (kind == POSIX_TIMER) return NEXT(timer_gettime)((timer_t)id, value);
    struct itimerval micros = {0};
    int result = NEXT(getitimer)(ITIMER_REAL, &micros);
    *value = from_itimerval(micros);
    return result;
}

static int set_real(enum kind kind, intptr_t id, int flags, struct itimerspec value, struct itimerspec *old) {
    if (kind == TIMER_FILE) return NEXT(timerfd_settime)(id, flags, &value, old);
    if (kind == POSIX_TIMER) return NEXT(timer_settime)((timer_t)id, flags, &value, old);
    struct itimerval micros = to_itimerval(value);
    struct itimerval old_micros = {0};
    int result = NEXT(setitimer)(ITIMER_REAL, &micros, &old_micros);
    if (old) *old = from_itimerval(old_micros);
    return result;
}

/* Keeping track. These functions need the lock. */

static struct timer *find(enum kind kind, intptr_t id) {
    for (struct timer *timer = timers; timer < timers + MAX_TIMERS; timer++)
        if (timer->kind == kind && timer->id == id) return timer;
    return nullptr;
}

static struct timer *add(enum kind kind, intptr_t id) {
    struct timer *timer = find(UNUSED, 0);
    if (timer) *timer = (struct timer){.kind = kind, .id = id};
    else table->overflowed = 1;
    return timer;
}

static void forget(struct timer *timer) {
    withdraw(timer->entry);
    *timer = (struct timer){0};
}

/* Publishes when the kernel will fire a timer that has just been set. */
static void track(struct timer *timer) {
    struct itimerspec value = {0};
    get_real(timer->kind, timer->id, &value);
    nanos left = to_nanos(&value.it_value);
    nanos interval = to_nanos(&value.it_interval);
    /* The kernel restarts a periodic alarm only when its signal is delivered. */
    if (!left && timer->kind == ALARM) left = interval;
    withdraw(timer->entry);
    timer->offset = table->offset;
    timer->entry = left ? publish(now() + left, left > interval ? left : interval, true) : nullptr;
    /* Only `timer_create` tells the clock of a POSIX timer, so that kind stays until it is deleted. */
    if (!left && timer->kind != POSIX_TIMER) forget(timer);
}

/* Moves a timer's value, but never to or from zero, which means that it is disarmed. */
static void subtract(struct timespec *time, nanos amount) {
    if (!amount || !is_valid(time) || !to_nanos(time)) return;
    nanos rest = to_nanos(time) - amount;
    *time = to_timespec(rest < MICROSECOND ? MICROSECOND : rest);
}

/* Catching up with the clock */

/* Returns the expirations that the program has yet to read. Reading them here could block. */
static uint64_t unread_ticks(int file) {
    static const char key[] = "ticks: ";
    char text[256];
    snprintf(text, sizeof text, "/proc/self/fdinfo/%d", file);
    /* libc's functions would be cancellation points. */
    long info = KERNEL(SYS_openat, AT_FDCWD, (long)text, O_RDONLY | O_CLOEXEC);
    if (info < 0) return 0;
    long size = KERNEL(SYS_read, info, (long)text, sizeof text - 1);
    KERNEL(SYS_close, info);
    text[size < 0 ? 0 : size] = 0;
    const char *found = strstr(text, key);
    return found ? parse_number(found + strlen(key)) : 0;
}

static void restart(struct timer *timer, nanos left, nanos interval) {
    set_real(timer->kind, timer->id, 0, (struct itimerspec){to_timespec(interval), to_timespec(left)}, nullptr);
}

/* A signal that arrives during WAKE's handler interrupts no system call, although programs rely on that.
 * So the harness offers to send it when the thread sleeps again. Returns whether it will. */
static bool accept_offer(const struct timer *timer, const ucontext_t *context) {
    /* Only the kernel can count the overruns of a signal that is blocked. */
    if (timer->kind != ALARM && !(timer->signal && is_handled(timer->signal, context))) return false;
    int64_t state = ALARM_OFFER;
    if (!atomic_compare_exchange_strong(&table->alarm, &state, ALARM_CLAIMED)) return false;
    table->alarm_signal = timer->signal;
    table->alarm_value = (intptr_t)timer->value.sival_ptr;
    state = ALARM_CLAIMED;
    return atomic_compare_exchange_strong(&table->alarm, &state, own_process());
}

/* Makes a timer fire after `left`, which is negative if it is overdue. */
static void advance(struct timer *timer, nanos left, nanos interval, const ucontext_t *context) {
    uint64_t ticks = 0;
    if (left < MICROSECOND) {
        ticks = interval ? 1 + (MICROSECOND - left) / interval : 1;
        left = interval ? left + (nanos)ticks * interval : 0;
    }
    /* Setting a timer file resets its count. */
    if (timer->kind == TIMER_FILE && interval) ticks += unread_ticks(timer->id);
    restart(timer, left, interval);
    if (!ticks) return;
    if (timer->kind == TIMER_FILE && KERNEL(SYS_ioctl, timer->id, SET_TICKS, (long)&ticks) == 0) return;
    if (accept_offer(timer, context)) return;
    restart(timer, SIGNAL_DELAY, interval);
    table->busy_until = now() + 2 * SIGNAL_DELAY;
}

static void catch_up(struct timer *timer, const ucontext_t *context) {
    struct itimerspec value = {0};
    get_real(timer->kind, timer->id, &value);
    nanos left = to_nanos(&value.it_value);
    nanos skipped = table->offset - timer->offset;
    if (left && skipped) advance(timer, left - skipped, to_nanos(&value.it_interval), context);
    /* The harness lets short waits end late, and a long timer must not become one as it runs down. */
    nanos length = timer->entry->length;
    track(timer);
    if (timer->entry && left > skipped) timer->entry->length = length;
}

void update_timer(const struct entry *entry, const ucontext_t *context) {
    uint64_t mask = lock();
    for (struct timer *timer = timers; timer < timers + MAX_TIMERS; timer++)
        if (timer->entry == entry) catch_up(timer, context);
    unlock(mask);
}

/* An alarm survives `exec`. */
void adopt_alarm(void) {
    uint64_t mask = lock();
    struct timer *timer = add(ALARM, 0);
    if (timer) track(timer);
    unlock(mask);
}

/* A child inherits only timer files, and its parent keeps those up to date. */
void forget_timers(void) {
    memset(timers, 0, sizeof timers);
    atomic_flag_clear(&is_locked);
}

/* The wrappers */

static int get_shifted(enum kind kind, intptr_t id, struct itimerspec *value) {
    uint64_t mask = lock();
    struct timer *timer = find(kind, id);
    int result = get_real(kind, id, value);
    if (result == 0 && timer) subtract(&value->it_value, table->offset - timer->offset);
    unlock(mask);
    return result;
}

static int set_shifted(enum kind kind, intptr_t id, int flags, struct itimerspec value, struct itimerspec *old) {
    static_assert(TIMER_ABSTIME == TFD_TIMER_ABSTIME, "one flag serves both kinds");
    uint64_t mask = lock();
    struct timer *timer = find(kind, id);
    bool follows_clock = timer || kind != POSIX_TIMER;
    if (follows_clock && (flags & TIMER_ABSTIME)) subtract(&value.it_value, table->offset);
    int result = set_real(kind, id, flags, value, old);
    if (result == 0 && follows_clock) {
        if (timer && old) subtract(&old->it_value, table->offset - timer->offset);
        if (!timer) timer = add(kind, id);
        if (timer) track(timer);
    }
    unlock(mask);
    return result;
}

int timerfd_gettime(int file, struct itimerspec *value) {
    return table ? get_shifted(TIMER_FILE, file, value) : NEXT(timerfd_gettime)(file, value);
}

int timerfd_settime(int file, int flags, const struct itimerspec *value, struct itimerspec *old) {
    if (!table || !value) return NEXT(timerfd_settime)(file, flags, value, old);
    return set_shifted(TIMER_FILE, file, flags, *value, old);
}

int timer_create(clockid_t clock, struct sigevent *event, timer_t *id) {
    int result = NEXT(timer_create)(clock, event, id);
    if (result != 0 || !table || counts_cpu(clock)) return result;
    uint64_t mask = lock();
    struct timer *timer = add(POSIX_TIMER, (intptr_t)*id);
    if (timer && (!event || event->sigev_notify == SIGEV_SIGNAL)) {
        timer->signal = event ? event->sigev_signo : SIGALRM;
        timer->value = event ? event->sigev_value : (union sigval){.sival_ptr = *id};
    }
    unlock(mask);
    return result;
}

int timer_delete(timer_t id) {
    if (!table) return NEXT(timer_delete)(id);
    uint64_t mask = lock();
    struct timer *timer = find(POSIX_TIMER, (intptr_t)id);
    if (timer) forget(timer);
    unlock(mask);
    return NEXT(timer_delete)(id);
}

int timer_gettime(timer_t id, struct itimerspec *value) {
    return table ? get_shifted(POSIX_TIMER, (intptr_t)id, value) : NEXT(timer_gettime)(id, value);
}

int timer_settime(timer_t id, int flags, const struct itimerspec *value, struct itimerspec *old) {
    if (!table || !value) return NEXT(timer_settime)(id, flags, value, old);
    return set_shifted(POSIX_TIMER, (intptr_t)id, flags, *value, old);
}

int getitimer(__itimer_which_t which, struct itimerval *value) {
    if (!table || which != ITIMER_REAL || !value) return NEXT(getitimer)(which, value);
    struct itimerspec shifted;
    int result = get_shifted(ALARM, 0, &shifted);
    *value = to_itimerval(shifted);
    return result;
}

static bool is_normalized(struct timeval time) { return time.tv_usec >= 0 && time.tv_usec < SECOND / MICROSECOND; }

int setitimer(__itimer_which_t which, const struct itimerval *value, struct itimerval *old) {
    bool is_usable = value && is_normalized(value->it_value) && is_normalized(value->it_interval);
    if (!table || which != ITIMER_REAL || !is_usable) return NEXT(setitimer)(which, value, old);
    struct itimerspec previous;
    int result = set_shifted(ALARM, 0, 0, from_itimerval(*value), &previous);
    if (result == 0 && old) *old = to_itimerval(previous);
    return result;
}

unsigned alarm(unsigned seconds) {
    if (!table) return NEXT(alarm)(seconds);
    struct itimerspec old;
    set_shifted(ALARM, 0, 0, (struct itimerspec){.it_value = {seconds, 0}}, &old);
    /* The kernel rounds to the nearest second, but never reports a pending alarm as 0. */
    nanos left = to_nanos(&old.it_value);
    return left && left < SECOND ? 1 : (left + SECOND / 2) / SECOND;
}

useconds_t ualarm(useconds_t micros, useconds_t interval) {
    struct itimerval old;
    if (setitimer(ITIMER_REAL, &(struct itimerval){{0, interval}, {0, micros}}, &old) < 0) return -1;
    return old.it_value.tv_sec * (SECOND / MICROSECOND) + old.it_value.tv_usec;
}
