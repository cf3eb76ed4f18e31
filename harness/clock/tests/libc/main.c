/* See check.h. */
#include "check.h"

#define WAKE 32

int64_t unit;
volatile sig_atomic_t handled;
static bool has_clock;

int64_t read_clock(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

struct timespec to_timespec(int64_t time) { return (struct timespec){time / SECOND, time % SECOND}; }

struct timeval to_timeval(int64_t time) { return (struct timeval){time / SECOND, time % SECOND / 1000}; }

void handle(int signal, void (*handler)(int), int flags) {
    sigaction(signal, &(struct sigaction){.sa_handler = handler, .sa_flags = flags}, nullptr);
}

void count_signal(int signal) { handled++; }

char state_of(pid_t thread) {
    char path[64];
    char state = 0;
    sprintf(path, "/proc/%d/stat", thread);
    FILE *file = fopen(path, "r");
    if (!file) return 0;
    fscanf(file, "%*d %*s %c", &state);
    fclose(file);
    return state;
}

void wake(pid_t process, pid_t thread) {
    siginfo_t info = {.si_code = SI_QUEUE};
    info.si_value.sival_int = -1;
    if (has_clock) syscall(SYS_rt_tgsigqueueinfo, process, thread, WAKE, &info);
}

void show_duration(int64_t start, int64_t expected) {
    int64_t elapsed = read_clock(CLOCK_MONOTONIC) - start;
    /* In real time, `unit` is below the resolution of some calls, and a busy machine makes any wait late. */
    bool is_early = has_clock && elapsed < expected;
    bool is_late = has_clock && elapsed > expected + unit / 4;
    printf(is_early ? " EARLY" : is_late ? " LATE" : " on time");
}

void show_exit(pid_t child) {
    int status;
    waitpid(child, &status, 0);
    printf(" status %d", status & ~WCOREFLAG);
}

void check(const char *functions, const char *scenario, void (*body)(void)) {
    printf("%s: %s:", functions, scenario);
    pid_t child = fork();
    if (!child) {
        body();
        exit(0);
    }
    show_exit(child);
    printf("\n");
}

int main(void) {
    setbuf(stdout, nullptr);
    has_clock = getenv("REHEARSE_CLOCK");
    unit = has_clock ? 40 * SECOND : 2 * MILLISECOND;
    /* Every check starts with a clock that differs from the kernel's. */
    if (has_clock) sleep(1000);
    check_others();
    check_timers();
    check_waits();
}
