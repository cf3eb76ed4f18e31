/* The functions that do not wait, and what the library must leave alone. */
#include "check.h"

#include <dlfcn.h>
#include <netinet/in.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/timeb.h>
#include <sys/times.h>
#include <sys/uio.h>

int __poll_chk(struct pollfd *, nfds_t, int, size_t);

static void sleep_once(void) {
    int64_t start = read_clock(CLOCK_MONOTONIC);
    SHOW(usleep(unit / 1000));
    show_duration(start, unit);
}

static bool is_now(time_t seconds) { return labs(seconds - read_clock(CLOCK_REALTIME) / SECOND) < 10; }

static void clocks_agree(void) {
    struct timespec nanos;
    struct timeval micros;
    struct timeb millis;
    time_t seconds;
    SHOW(is_now(time(&seconds)) && is_now(seconds) && is_now(time(nullptr)));
    SHOW(gettimeofday(&micros, nullptr) == 0 && is_now(micros.tv_sec));
    SHOW(gettimeofday(nullptr, &(struct timezone){0}));
    SHOW(timespec_get(&nanos, TIME_UTC) == TIME_UTC && is_now(nanos.tv_sec));
    SHOW(timespec_get(&nanos, 1234));
    SHOW(ftime(&millis) == 0 && is_now(millis.time));
    SHOW(clock_gettime(CLOCK_REALTIME_COARSE, &nanos) == 0 && is_now(nanos.tv_sec));
    SHOW(clock_gettime(1234, &nanos));
    SHOW(syscall(SYS_clock_gettime, CLOCK_REALTIME, &nanos) == 0 && is_now(nanos.tv_sec));
    SHOW(syscall(SYS_gettimeofday, &micros, nullptr) == 0 && is_now(micros.tv_sec));
    clock_t ticks = times(&(struct tms){0});
    sleep_once();
    SHOW((times(&(struct tms){0}) - ticks) / sysconf(_SC_CLK_TCK) >= unit / SECOND - 1);
    SHOW(read_clock(CLOCK_PROCESS_CPUTIME_ID) < 10 * SECOND);
}

static void rejects_bad_arguments(void) {
    struct timespec brief = {0, 1};
    SHOW(nanosleep(nullptr, nullptr));
    SHOW(clock_nanosleep(1234, 0, &brief, nullptr));
    SHOW(clock_nanosleep(1234, TIMER_ABSTIME, &brief, nullptr));
    SHOW(clock_nanosleep(CLOCK_THREAD_CPUTIME_ID, 0, &brief, nullptr));
    SHOW(select(-1, nullptr, nullptr, nullptr, &(struct timeval){1, 0}));
    SHOW(setsockopt(-1, SOL_SOCKET, SO_RCVTIMEO, nullptr, 0));
    SHOW(read(-1, nullptr, 0));
    SHOW(write(STDOUT_FILENO, "", 0));
    SHOW(syscall(-1));
    SHOW(syscall(SYS_clock_gettime, CLOCK_REALTIME, nullptr));
    pid_t child = fork();
    if (child) return show_exit(child);
    close(STDERR_FILENO);
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    __poll_chk(&(struct pollfd){0}, 2, 0, sizeof(struct pollfd));
}

static void sleeps_forever(void) {
    handle(SIGALRM, count_signal, 0);
    setitimer(ITIMER_REAL, &(struct itimerval){to_timeval(unit), to_timeval(unit)}, nullptr);
    struct timespec time = {INT64_MAX, 0};
    SHOW(clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, &time, nullptr));
    SHOW(nanosleep(&time, &time));
    SHOW(time.tv_sec > UINT32_MAX);
    SHOW(clock_nanosleep(CLOCK_PROCESS_CPUTIME_ID, 0, &(struct timespec){1, 0}, nullptr));
}

static void owns_all_signals(void) {
    void (*actions[])(int) = {count_signal, SIG_IGN, SIG_DFL};
    for (size_t index = 0; index < COUNT(actions); index++) {
        int defaults = 0;
        for (int number = 1; number < NSIG; number++) defaults += signal(number, actions[index]) == SIG_DFL;
        SHOW(defaults);
        sleep_once();
    }
    SHOW(handled);
    sigset_t all;
    memset(&all, 0xff, sizeof all);
    sigprocmask(SIG_SETMASK, &all, nullptr);
    struct timespec length = to_timespec(unit);
    int64_t start = read_clock(CLOCK_MONOTONIC);
    SHOW(ppoll(nullptr, 0, &length, &all));
    sigfillset(&all);
    SHOW(sigtimedwait(&all, nullptr, &length));
    show_duration(start, 2 * unit);
    sigprocmask(SIG_BLOCK, nullptr, &all);
    SHOW(*(long *)&all);
}

/* The kernel delivers a thread's signals before those of its process, so this tries both orders. */
static void gets_signal_with_wake(void) {
    handle(SIGUSR1, count_signal, 0);
    for (int is_for_thread = 0; is_for_thread < 2; is_for_thread++) {
        pid_t child = fork();
        if (!child) exit(sleep(3600) > 0);
        AWAIT(state_of(child) == 'S');
        kill(child, SIGSTOP);
        AWAIT(state_of(child) == 'T');
        wake(child, child);
        if (is_for_thread) tgkill(child, child, SIGUSR1);
        else kill(child, SIGUSR1);
        kill(child, SIGCONT);
        show_exit(child);
    }
}

static void keeps_mask(void) {
    handle(SIGUSR1, _exit, 0);
    handle(SIGUSR2, _exit, 0);
    sigset_t blocked = {0};
    sigaddset(&blocked, SIGUSR1);
    pid_t child = fork();
    if (!child) exit(sigsuspend(&blocked));
    AWAIT(state_of(child) == 'S');
    kill(child, SIGUSR1);
    wake(child, child);
    AWAIT(strchr("SZ", state_of(child)));
    kill(child, SIGUSR2);
    show_exit(child);
}

static void *sleep_long(void *unused) { return (void *)(long)sleep(3600); }

static void *cancel_self(void *unused) {
    pthread_setcanceltype(PTHREAD_CANCEL_ASYNCHRONOUS, nullptr);
    pthread_cancel(pthread_self());
    return nullptr;
}

/* The clock's table has fewer entries than this has threads. */
static void cancels_many(void) {
    int canceled = 0;
    for (int round = 0; round < 1100; round++) {
        pthread_t thread;
        void *result;
        pthread_create(&thread, nullptr, round ? sleep_long : cancel_self, nullptr);
        if (round) pthread_cancel(thread);
        pthread_join(thread, &result);
        canceled += result == PTHREAD_CANCELED;
    }
    SHOW(canceled);
    sleep_once();
}

static void show_handler(void) { printf(" handler"); }

static void forks_with_handlers(void) {
    pthread_atfork(nullptr, show_handler, nullptr);
    pid_t parent = getpid();
    pid_t child = fork();
    if (child) show_exit(child);
    else _exit(getppid() == parent ? 7 : 8);
}

static void forks_without_handlers(void) {
    sleep_once();
    pid_t child = _Fork();
    if (child) show_exit(child);
    else sleep_once();
}

/* Only a write to a TCP socket has its stack recorded. */
static int connect_over_tcp(int *server) {
    struct sockaddr_in address = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    bind(listener, &address, sizeof address);
    listen(listener, 1);
    getsockname(listener, &address, &(socklen_t){sizeof address});
    int client = socket(AF_INET, SOCK_STREAM, 0);
    SHOW(connect(client, &address, sizeof address));
    *server = accept(listener, nullptr, nullptr);
    return client;
}

/* After a few turns, each side delays its acknowledgments, for which a second write would wait. */
static void writes_twice_in_turn(void) {
    int ends[2];
    ends[0] = connect_over_tcp(&ends[1]);
    for (int turn = 0; turn < 8; turn++) {
        struct pollfd reader = {ends[1 - turn % 2], POLLIN, 0};
        for (int count = 0; count < 2; count++) {
            send(ends[turn % 2], "a", 1, 0);
            SHOW(poll(&reader, 1, 30000));
            recv(reader.fd, &(char){0}, 1, 0);
        }
    }
}

static void writes_to_tcp(void) {
    int server;
    int client = connect_over_tcp(&server);
    struct iovec part = {"b", 1};
    SHOW(write(client, "a", 1));
    SHOW(writev(client, &part, 1));
    SHOW(send(client, "c", 1, 0));
    SHOW(sendto(client, "d", 1, 0, nullptr, 0));
    SHOW(sendmsg(client, &(struct msghdr){.msg_iov = &part, .msg_iovlen = 1}, 0));
    SHOW(dlerror() == nullptr);
    char text[6] = {0};
    SHOW(recv(server, text, 5, MSG_WAITALL));
    printf(" %s", text);
    shutdown(client, SHUT_WR);
    SHOW(send(client, "e", 1, MSG_NOSIGNAL));
}

static void describes_files(void) {
    struct stat64 status;
    SHOW(stat64("missing/file", &status));
    SHOW(stat64("/dev/null", &status));
    SHOW(status.st_mode);
}

static void opens_files(void) {
    FILE *(*functions[])(const char *, const char *) = {fopen, fopen64};
    for (size_t index = 0; index < COUNT(functions); index++) {
        FILE *(*open_file)(const char *, const char *) = functions[index];
        SHOW(open_file(nullptr, "r"));
        SHOW(open_file("", "r"));
        SHOW(open_file("missing/file.pem", "r"));
        SHOW(open_file("/dev/null", "?"));
        SHOW(fgetc(open_file("/proc/self/exe", "r")));
        FILE *bundle = open_file("./cacert.pem", "w");
        SHOW(fputc('x', bundle));
        SHOW(fclose(bundle));
        SHOW(lseek(open("./cacert.pem", O_RDONLY), 0, SEEK_END));
        SHOW(open_file("./cacert.pem", "r") != nullptr);
    }
}

void check_others(void) {
    check("clock_gettime gettimeofday time timespec_get ftime times", "agree", clocks_agree);
    check("setsockopt syscall", "bad arguments", rejects_bad_arguments);
    check("clock_nanosleep", "endless", sleeps_forever);
    check("usleep", "the program owns all signals", owns_all_signals);
    check("sleep", "a signal arrives with the harness's", gets_signal_with_wake);
    check("sigsuspend", "keeps its mask", keeps_mask);
    check("pthread_cancel", "many threads", cancels_many);
    check("fork", "handlers", forks_with_handlers);
    check("usleep", "_Fork", forks_without_handlers);
    check("listen connect write writev send sendto sendmsg", "TCP", writes_to_tcp);
    check("listen connect", "no timeout during a second write", writes_twice_in_turn);
    check("fopen fopen64", "results", opens_files);
    check("stat64", "results", describes_files);
}
