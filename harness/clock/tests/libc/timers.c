/* Puts each kind of timer through each scenario. */
#include "check.h"

#include <sys/timerfd.h>

static enum { ALARM, POSIX_TIMER, TIMER_FILE, RAW_TIMER_FILE } kind;
static timer_t timer;
static int file;
static int64_t start;
static sigset_t alarms;

static void create(void) {
    sigaddset(&alarms, SIGALRM);
    sigprocmask(SIG_BLOCK, &alarms, nullptr);
    timer_create(CLOCK_REALTIME, nullptr, &timer);
    file = timerfd_create(CLOCK_REALTIME, 0);
    start = read_clock(CLOCK_MONOTONIC);
}

/* Returns the seconds that were left, or -1. */
static long set(int flags, int64_t time, int64_t interval) {
    if (kind == ALARM) {
        struct itimerval value = {to_timeval(interval), to_timeval(time)};
        return setitimer(ITIMER_REAL, &value, &value) ?: value.it_value.tv_sec;
    }
    struct itimerspec value = {to_timespec(interval), to_timespec(time)};
    struct itimerspec old;
    if (kind == POSIX_TIMER) return timer_settime(timer, flags, &value, &old) ?: old.it_value.tv_sec;
    if (kind == TIMER_FILE) return timerfd_settime(file, flags, &value, &old) ?: old.it_value.tv_sec;
    return syscall(SYS_timerfd_settime, file, flags, &value, &old) ?: old.it_value.tv_sec;
}

static long get(void) {
    struct itimerval micros;
    struct itimerspec value;
    if (kind == ALARM) return getitimer(ITIMER_REAL, &micros) ?: micros.it_value.tv_sec;
    if (kind == POSIX_TIMER) return timer_gettime(timer, &value) ?: value.it_value.tv_sec;
    if (kind == TIMER_FILE) return timerfd_gettime(file, &value) ?: value.it_value.tv_sec;
    return syscall(SYS_timerfd_gettime, file, &value) ?: value.it_value.tv_sec;
}

static uint64_t await_ticks(void) {
    uint64_t ticks = 0;
    if (kind < TIMER_FILE) return sigwaitinfo(&alarms, nullptr) == SIGALRM;
    read(file, &ticks, sizeof ticks);
    return ticks;
}

static void show_firing(void) {
    SHOW(await_ticks());
    show_duration(start, unit);
    SHOW(get());
}

static void fires(void) {
    create();
    SHOW(set(0, unit, 0));
    if (!fork()) _exit(usleep(unit / 2000));
    wait(nullptr);
    show_firing();
}

static void fires_at(void) {
    create();
    SHOW(set(TIMER_ABSTIME, read_clock(CLOCK_REALTIME) + unit, 0));
    show_firing();
    SHOW(set(TIMER_ABSTIME, 1, 0));
    show_firing();
}

static void repeats(void) {
    create();
    set(0, unit, unit);
    for (int round = 0; round < 3; round++) await_ticks();
    show_duration(start, 3 * unit);
}

static void *arm(void *unused) { return (void *)set(0, unit, 0); }

static void outlives_thread(void) {
    create();
    pthread_t thread;
    pthread_create(&thread, nullptr, arm, nullptr);
    pthread_join(thread, nullptr);
    show_firing();
}

static bool is_rest_of_hour(long seconds) {
    return labs(seconds - (start + HOUR - read_clock(CLOCK_MONOTONIC)) / SECOND) < 10;
}

static void counts_down(void) {
    create();
    set(0, HOUR, 0);
    usleep(unit / 1000);
    SHOW(set(0, -MILLISECOND, 0));
    SHOW(is_rest_of_hour(get()));
    SHOW(is_rest_of_hour(set(0, 0, 0)));
    SHOW(get());
    SHOW(timer_delete(timer));
    SHOW(timer_delete(timer));
    close(file);
    SHOW(get());
}

static void interrupts_read(void) {
    create();
    int ends[2];
    pipe(ends);
    handle(SIGALRM, count_signal, 0);
    sigprocmask(SIG_UNBLOCK, &alarms, nullptr);
    /* In real time, the first signal can come before the call. */
    set(0, unit, 5 * unit);
    SHOW(read(ends[0], &(char){0}, 1));
    show_duration(start, unit);
}

static siginfo_t received;

static void keep_info(int signal, siginfo_t *info, void *context) { received = *info; }

static void sends_its_value(void) {
    create();
    sigaction(SIGRTMIN, &(struct sigaction){.sa_sigaction = keep_info, .sa_flags = SA_SIGINFO}, nullptr);
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGRTMIN, .sigev_value.sival_ptr = &timer};
    SHOW(timer_create(CLOCK_MONOTONIC, &event, &timer));
    set(0, unit, 5 * unit);
    SHOW(pause());
    show_duration(start, unit);
    SHOW(received.si_signo == SIGRTMIN);
    SHOW(received.si_code);
    SHOW(received.si_value.sival_ptr == &timer);
}

static void keeps_unread_ticks(void) {
    create();
    set(0, unit, unit);
    usleep(unit * 7 / 2000);
    SHOW(await_ticks() >= 3);
}

static void survives_exec(void) {
    pid_t child = fork();
    if (child) return show_exit(child);
    set(0, unit, 0);
    execlp("sleep", "sleep", "3600", nullptr);
}

static void rounds(void) {
    create();
    SHOW(alarm(3600));
    usleep(unit / 1000);
    SHOW(is_rest_of_hour(alarm(0)));
    set(0, HOUR + 400 * MILLISECOND, 0);
    SHOW(alarm(0) <= 3600);
    SHOW(ualarm(1000000, 0));
    SHOW(ualarm(1000, 0));
    SHOW(await_ticks());
}

static void post(union sigval end) { write(end.sival_int, "x", 1); }

/* glibc delivers these with the signal that the harness uses too. */
static void starts_thread(void) {
    create();
    int ends[2];
    pipe(ends);
    struct sigevent event = {.sigev_notify = SIGEV_THREAD, .sigev_notify_function = post, .sigev_value = {ends[1]}};
    SHOW(timer_create(CLOCK_MONOTONIC, &event, &timer));
    set(0, unit, 0);
    SHOW(read(ends[0], &(char){0}, 1));
    show_duration(start, unit);
}

static void counts_only_cpu(void) {
    SHOW(timer_create(1234, nullptr, &timer));
    SHOW(timer_create(CLOCK_PROCESS_CPUTIME_ID, nullptr, &timer));
    set(TIMER_ABSTIME, HOUR, 0);
    usleep(unit / 1000);
    SHOW(get() > 3590);
}

void check_timers(void) {
    const char *names[] = {"setitimer getitimer", "timer_settime timer_gettime timer_delete",
                           "timerfd_settime timerfd_gettime", "syscall"};
    for (kind = 0; kind < COUNT(names); kind++) {
        check(names[kind], "fires", fires);
        check(names[kind], "repeats", repeats);
        check(names[kind], "outlives its thread", outlives_thread);
        check(names[kind], "counts down", counts_down);
        if (kind != ALARM) check(names[kind], "absolute", fires_at);
        if (kind < TIMER_FILE) check(names[kind], "interrupts a read", interrupts_read);
        else check(names[kind], "keeps unread ticks", keeps_unread_ticks);
    }
    kind = ALARM;
    check("setitimer", "survives exec", survives_exec);
    check("alarm ualarm", "results", rounds);
    kind = POSIX_TIMER;
    check("timer_create", "sends its value", sends_its_value);
    check("timer_create", "starts a thread", starts_thread);
    check("timer_create", "CPU time", counts_only_cpu);
}
