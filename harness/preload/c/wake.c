/* How a thread waits, and how the harness makes it compute its timeout again. See clock.h. */
#include "clock.h"

#include <execinfo.h>
#include <pthread.h>

#pragma weak backtrace

/* glibc reserves this signal for `pthread_cancel`, and musl for its timers. Neither lets a program handle
 * or ignore it. Any other signal can be the program's: `npx`, for one, exits on nearly all of them. */
#define WAKE 32
#define BIT(signal) (1ULL << ((signal) - 1))

/* A program can leave a wait with `siglongjmp` at any time, so nothing here points into a stack. Such a
 * wait stays in the table until its deadline, which costs only a needless WAKE. */
THREAD_LOCAL struct deadline current;
THREAD_LOCAL struct entry *_Atomic current_entry;
/* `current.absolute` in real time. Many functions do not return after a signal, but read this again. */
THREAD_LOCAL struct timespec real_time;
THREAD_LOCAL volatile sig_atomic_t was_woken;

static pthread_key_t thread_exit;
static bool has_thread_exit;

/* A thread that ticks every millisecond is never seen asleep on a busy machine. While the harness is
 * looking, such a wait gets a longer timeout in the kernel, and WAKE ends it at its deadline. */
#define MAX_TICK (5 * MILLISECOND)
#define MIN_TICKS 100
#define STRETCHED_TICK (50 * MILLISECOND)
THREAD_LOCAL int64_t ticks;

/* Waiting */

static void update_real_time(void) { real_time = to_timespec(current.absolute - table->offset); }

static void set_current(struct deadline deadline) {
    current = deadline;
    update_real_time();
    bool is_pending = deadline.end && deadline.end > now();
    struct entry *entry = is_pending ? publish(deadline.end, deadline.length, false) : nullptr;
    withdraw(atomic_exchange(&current_entry, entry));
}

/* A signal handler can fork during a wait, which then continues in both processes. */
void republish_wait(void) { set_current(current); }

/* A canceled thread never returns from its wait. */
static void on_thread_exit(void *) {
    set_current((struct deadline){0});
}

static void begin(struct wait *wait, const struct timespec *timeout) {
    wait->timeout = timeout;
    wait->end = 0;
    wait->has_mask = false;
    wait->saved_errno = errno;
    was_woken = 0;
}

static void add_deadline(struct wait *wait, nanos length, nanos absolute) {
    if (has_thread_exit) pthread_setspecific(thread_exit, &thread_exit);
    wait->outer = current;
    wait->end = now() + length;
    set_current((struct deadline){wait->end, length, absolute});
}

void begin_for(struct wait *wait, const struct timespec *length) {
    begin(wait, length);
    if (!table || !is_valid(length) || to_nanos(length) == 0) return;
    nanos asked = to_nanos(length);
    ticks = asked <= MAX_TICK ? ticks + 1 : 0;
    wait->left = ticks > MIN_TICKS && table->skippers ? to_timespec(STRETCHED_TICK) : *length;
    wait->timeout = &wait->left;
    add_deadline(wait, asked, 0);
}

void begin_for_millis(struct wait *wait, int length) {
    wait->left = to_timespec(length * MILLISECOND);
    begin_for(wait, length < 0 ? nullptr : &wait->left);
}

void begin_until(struct wait *wait, clockid_t clock, const struct timespec *time) {
    begin(wait, time);
    if (!table || !is_valid(time) || counts_cpu(clock)) return;
    nanos absolute = to_nanos(time);
    /* No machine has been up for 30 years. */
    if (clock == UNKNOWN_CLOCK) clock = absolute > SECOND * SECOND ? CLOCK_REALTIME : CLOCK_MONOTONIC;
    nanos length = absolute - read_clock(clock);
    wait->timeout = &real_time;
    add_deadline(wait, length > 0 ? length : 0, absolute);
    /* An invalid clock is for the call itself to report. */
    errno = wait->saved_errno;
}

const sigset_t *use_mask(struct wait *wait, const sigset_t *mask) {
    if (!table || !mask) return mask;
    /* A mask that was filled with `memset` has WAKE, which `sigdelset` refuses to touch. */
    uint64_t signals;
    memcpy(&signals, mask, sizeof signals);
    signals &= ~BIT(WAKE);
    memcpy(&wait->mask, &signals, sizeof signals);
    /* These signals must also stay blocked between two attempts. */
    KERNEL(SYS_rt_sigprocmask, SIG_BLOCK, (long)&signals, (long)&wait->outer_mask, sizeof signals);
    wait->has_mask = true;
    return &wait->mask;
}

int millis_left(const struct wait *wait) {
    return wait->timeout ? (to_nanos(wait->timeout) + MILLISECOND - 1) / MILLISECOND : -1;
}

struct timespec unused_time(const struct wait *wait, struct timespec length) {
    struct timespec unused = to_timespec(wait->end - now());
    if (length.tv_sec > MAX_SECONDS) unused.tv_sec += length.tv_sec - MAX_SECONDS;
    return unused;
}

bool resumes(struct wait *wait, bool is_interrupted) {
    bool is_only_woken = is_interrupted && was_woken;
    was_woken = 0;
    if (is_only_woken) {
        if (wait->end) wait->left = to_timespec(wait->end - now());
        errno = wait->saved_errno;
        return true;
    }
    if (wait->end) set_current(wait->outer);
    if (wait->has_mask) KERNEL(SYS_rt_sigprocmask, SIG_SETMASK, (long)&wait->outer_mask, 0, sizeof wait->outer_mask);
    return false;
}

/* The signal */

typedef void handler(int signal, siginfo_t *info, void *context);

/* The kernel's `struct sigaction`. glibc's function refuses WAKE. */
struct action {
    handler *handler;
    unsigned long flags;
    void (*restorer)(void);
    uint64_t mask;
};

#if defined(__x86_64__)
#define SYSCALL_RESULT(context) ((context)->uc_mcontext.gregs[REG_RAX])
#define RESTORER_FLAG 0x04000000
/* Calls `rt_sigreturn`. Unwinders recognize a signal's frame by exactly these instructions, if the byte
 * before them belongs to no function. */
INTERNAL void return_from_signal(void);
__asm__(".pushsection .text\n nop\n return_from_signal: movq $15, %rax\n syscall\n .popsection");
#else
#define SYSCALL_RESULT(context) ((long)(context)->uc_mcontext.regs[0])
#define RESTORER_FLAG 0
#define return_from_signal nullptr
#endif

static handler *_Atomic on_cancel;

/* Returns null if the signal is ignored or has its default action. */
static handler *handler_of(int signal) {
    struct action action = {0};
    KERNEL(SYS_rt_sigaction, signal, 0, (long)&action, sizeof action.mask);
    return (void *)action.handler == (void *)SIG_IGN ? nullptr : action.handler;
}

bool is_handled(int signal, const ucontext_t *context) {
    return signal != WAKE && !sigismember(&context->uc_sigmask, signal) && handler_of(signal);
}

/* Returns whether one of the program's handlers will run as soon as ours returns. */
static bool is_handler_due(const ucontext_t *context) {
    uint64_t pending = 0;
    KERNEL(SYS_rt_sigpending, (long)&pending, sizeof pending);
    for (int signal = 1; signal < NSIG; signal++)
        if ((pending & BIT(signal)) && is_handled(signal, context)) return true;
    return false;
}

/* The harness queues the signal, with the index of an entry as its value. */
static void on_wake(int signal, siginfo_t *info, void *untyped_context) {
    ucontext_t *context = untyped_context;
    if (info->si_code != SI_QUEUE) {
        /* glibc's handler does not return, so the thread's cleanup runs with the mask that is set now. */
        KERNEL(SYS_rt_sigprocmask, SIG_SETMASK, (long)&context->uc_sigmask, 0, sizeof(uint64_t));
        if (on_cancel) on_cancel(signal, info, context);
        return;
    }
    int saved = errno;
    update_real_time();
    unsigned index = info->si_value.sival_int;
    if (index < CAPACITY && table->entries[index].is_timer) update_timer(&table->entries[index], context);
    /* If one of the program's signals has come just before or after this one, it must get its EINTR. */
    if (SYSCALL_RESULT(context) == -EINTR && !is_handler_due(context)) was_woken = 1;
    errno = saved;
}

static void install_handler(void) {
    handler *previous = handler_of(WAKE);
    if (previous == on_wake) return;
    on_cancel = previous;
    /* All signals are blocked, so that no other handler can jump out of this one. */
    struct action action = {on_wake, SA_SIGINFO | SA_RESTART | RESTORER_FLAG, return_from_signal, UINT64_MAX};
    KERNEL(SYS_rt_sigaction, WAKE, (long)&action, 0, sizeof action.mask);
}

/* glibc installs its own handler during the first `pthread_cancel`. Until ours is back, WAKE ends a wait
 * with EINTR. A spare thread therefore makes that call, in a way that needs no other system call. */
static void *cancel_first(void *unused) {
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, nullptr);
    /* This loads the unwinder, which would otherwise take milliseconds inside the call. */
    backtrace(&unused, 1);
    NEXT(pthread_cancel)(pthread_self());
    install_handler();
    return nullptr;
}

static void prepare_cancellation(void) {
    int state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    /* The spare thread must not take one of the program's signals. */
    sigset_t all;
    sigset_t mask;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &mask);
    pthread_t spare;
    if (pthread_create(&spare, nullptr, cancel_first, nullptr) == 0) pthread_join(spare, nullptr);
    pthread_sigmask(SIG_SETMASK, &mask, nullptr);
    pthread_setcancelstate(state, nullptr);
}

int pthread_cancel(pthread_t thread) {
    /* musl, which has no `backtrace`, cancels with another signal. */
    if (!table || !backtrace) return NEXT(pthread_cancel)(thread);
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, prepare_cancellation);
    int error = NEXT(pthread_cancel)(thread);
    /* The spare thread may have failed to start. */
    install_handler();
    return error;
}

void start_waking(void) {
    has_thread_exit = pthread_key_create(&thread_exit, on_thread_exit) == 0;
    install_handler();
    /* A parent that does not use glibc may have blocked it. */
    uint64_t signals = BIT(WAKE);
    KERNEL(SYS_rt_sigprocmask, SIG_UNBLOCK, (long)&signals, 0, sizeof signals);
}
