/* Puts each function that waits through each scenario. */
#include "check.h"

#include <aio.h>
#include <linux/futex.h>
#include <mqueue.h>
#include <semaphore.h>
#include <setjmp.h>
#include <sys/epoll.h>
#include <sys/msg.h>
#include <sys/sem.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <threads.h>

int __poll_chk(struct pollfd *, nfds_t, int, size_t);
int __ppoll_chk(struct pollfd *, nfds_t, const struct timespec *, const sigset_t *, size_t);
ssize_t __read_chk(int, void *, size_t, size_t);
ssize_t __recv_chk(int, void *, size_t, size_t, int);
ssize_t __recvfrom_chk(int, void *, size_t, size_t, int, struct sockaddr *, socklen_t *);

/* The things to wait for. Each `block_` function makes calls wait, and its `release_` function ends that. */

static int64_t length;
static pthread_t waiter;
static char data[1 << 16];
static struct iovec part = {data, 1};
static struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};
static sigset_t no_signals;

static void block_nothing(void) {}
#define release_nothing nullptr

static int ends[2];
static int epoll;
static struct pollfd input;
static struct epoll_event event = {EPOLLIN};
static fd_set inputs;
static void set_timeout(int option) {
    struct timeval timeout = to_timeval(length);
    setsockopt(ends[0], SOL_SOCKET, option, &timeout, sizeof timeout);
}
static void block_input(void) {
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    set_timeout(SO_RCVTIMEO);
    input = (struct pollfd){ends[0], POLLIN};
    FD_SET(ends[0], &inputs);
    epoll = epoll_create1(0);
    epoll_ctl(epoll, EPOLL_CTL_ADD, ends[0], &event);
}
static void release_input(void) { write(ends[1], "x", 1); }

static void block_output(void) {
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    while (send(ends[0], data, sizeof data, MSG_DONTWAIT) > 0) {}
    set_timeout(SO_SNDTIMEO);
}
static void release_output(void) {
    while (recv(ends[1], data, sizeof data, MSG_DONTWAIT) > 0) {}
}

static void block_client(void) {
    ends[0] = socket(AF_UNIX, SOCK_STREAM, 0);
    bind(ends[0], &(struct sockaddr){AF_UNIX}, sizeof(sa_family_t));
    listen(ends[0], 1);
    set_timeout(SO_RCVTIMEO);
}
static void release_client(void) {
    struct sockaddr_un address;
    socklen_t size = sizeof address;
    getsockname(ends[0], &address, &size);
    connect(socket(AF_UNIX, SOCK_STREAM, 0), &address, size);
}

static struct aiocb request = {.aio_buf = data, .aio_nbytes = 1};
static const struct aiocb *requests[] = {&request};
static void block_request(void) {
    pipe(ends);
    request.aio_fildes = ends[0];
    aio_read(&request);
}
#define release_request release_input

static sigset_t awaited;
static void block_signal(void) {
    sigaddset(&awaited, SIGUSR2);
    sigprocmask(SIG_BLOCK, &awaited, nullptr);
}
static void release_signal(void) { pthread_kill(waiter, SIGUSR2); }

static pthread_mutex_t mutex;
static pthread_rwlock_t rwlock;
static mtx_t c11_mutex;
static sem_t semaphore;
static uint32_t futex;
static uint32_t owner;
static void block_lock(void) {
    pthread_mutex_lock(&mutex);
    pthread_rwlock_wrlock(&rwlock);
    mtx_init(&c11_mutex, mtx_timed);
    mtx_lock(&c11_mutex);
    sem_init(&semaphore, 0, 0);
    owner = gettid();
}
static void release_lock(void) {
    pthread_mutex_unlock(&mutex);
    pthread_rwlock_unlock(&rwlock);
    mtx_unlock(&c11_mutex);
    sem_post(&semaphore);
    syscall(SYS_futex, &futex, FUTEX_WAKE, 1);
    syscall(SYS_futex, &owner, FUTEX_UNLOCK_PI);
}

static pthread_cond_t condition;
static pthread_cond_t monotonic_condition;
static cnd_t c11_condition;
static void block_condition(void) {
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&monotonic_condition, &attributes);
    cnd_init(&c11_condition);
    /* glibc lets any thread release these mutexes. */
    block_lock();
}
static void release_condition(void) {
    pthread_cond_signal(&condition);
    pthread_cond_signal(&monotonic_condition);
    cnd_signal(&c11_condition);
}

static pthread_t thread;
static void *await_release(void *unused) {
    sem_wait(&semaphore);
    return nullptr;
}
static void block_thread(void) {
    block_lock();
    pthread_create(&thread, nullptr, await_release, nullptr);
}
#define release_thread release_lock

static mqd_t queue;
static void block_empty_queue(void) {
    char name[64];
    sprintf(name, "/rehearsal-check-%d", getpid());
    queue = mq_open(name, O_CREAT | O_RDWR, 0600, &(struct mq_attr){.mq_maxmsg = 1, .mq_msgsize = 1});
    mq_unlink(name);
}
static void release_empty_queue(void) { mq_send(queue, data, 1, 0); }
static void block_full_queue(void) {
    block_empty_queue();
    release_empty_queue();
}
static void release_full_queue(void) { mq_receive(queue, data, 1, nullptr); }

static int semaphores;
static int mailbox;
static struct sembuf take = {0, -1, 0};
static struct { long type; char text[4096]; } letter = {1};
static void release_system_v(void) {
    semctl(semaphores, 0, IPC_RMID);
    msgctl(mailbox, IPC_RMID, nullptr);
}
static void block_system_v(void) {
    semaphores = semget(IPC_PRIVATE, 1, 0600);
    mailbox = msgget(IPC_PRIVATE, 0600);
    while (msgsnd(mailbox, &letter, sizeof letter.text, IPC_NOWAIT) == 0) {}
    atexit(release_system_v);
}

/* The calls */

/* How a call takes its timeout. Only a STRUCT can be invalid, and a SOCKET's cannot be zero. */
enum form { NONE, SOCKET, NUMBER, STRUCT };

static struct timespec span;
static struct timeval micros;
static struct timespec unslept;
static int millis;
static unsigned seconds;

static struct timespec *after(clockid_t clock) {
    static struct timespec time;
    time = length < 0 ? span : to_timespec(read_clock(clock) + length);
    return &time;
}
#define WALL after(CLOCK_REALTIME)
#define STEADY after(CLOCK_MONOTONIC)

static long in_half_hours(long seconds) { return (seconds + 900) / 1800; }

#if defined(__x86_64__)
#define OLD_CALLS(X) \
    X(raw_poll, NUMBER, input, syscall(SYS_poll, &input, 1, millis)) \
    X(raw_epoll_wait, NUMBER, input, syscall(SYS_epoll_wait, epoll, &event, 1, millis))
#else
#define OLD_CALLS(X)
#endif

#define CALLS(X) OLD_CALLS(X) \
    X(nanosleep, STRUCT, nothing, nanosleep(&span, &unslept)) \
    X(clock_nanosleep, STRUCT, nothing, clock_nanosleep(CLOCK_MONOTONIC, 0, &span, &span)) \
    X(sleep_until, STRUCT, nothing, clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, WALL, &unslept)) \
    X(sleep_until_uptime, STRUCT, nothing, clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, after(CLOCK_BOOTTIME), nullptr)) \
    X(thrd_sleep, STRUCT, nothing, thrd_sleep(&span, &unslept)) \
    X(usleep, NUMBER, nothing, usleep(length / 1000)) \
    X(sleep, NUMBER, nothing, in_half_hours(sleep(seconds))) \
    X(poll, NUMBER, input, poll(&input, 1, millis)) \
    X(poll_forever, NONE, input, poll(&input, 1, -1)) \
    X(ppoll, STRUCT, input, ppoll(&input, 1, &span, &no_signals)) \
    X(__poll_chk, NUMBER, input, __poll_chk(&input, 1, millis, sizeof input)) \
    X(__ppoll_chk, STRUCT, input, __ppoll_chk(&input, 1, &span, nullptr, sizeof input)) \
    X(epoll_wait, NUMBER, input, epoll_wait(epoll, &event, 1, millis)) \
    X(epoll_pwait, NUMBER, input, epoll_pwait(epoll, &event, 1, millis, &no_signals)) \
    X(epoll_pwait2, STRUCT, input, epoll_pwait2(epoll, &event, 1, &span, &no_signals)) \
    X(select, STRUCT, input, select(FD_SETSIZE, &inputs, nullptr, nullptr, &micros)) \
    X(select_forever, NONE, input, select(FD_SETSIZE, &inputs, nullptr, nullptr, nullptr)) \
    X(pselect, STRUCT, input, pselect(FD_SETSIZE, &inputs, nullptr, nullptr, &span, &no_signals)) \
    X(sigtimedwait, STRUCT, signal, sigtimedwait(&awaited, nullptr, &span)) \
    X(semtimedop, STRUCT, system_v, semtimedop(semaphores, &take, 1, &span)) \
    X(aio_suspend, NUMBER, request, aio_suspend(requests, 1, &span)) \
    X(aio_suspend64, NUMBER, request, aio_suspend64((void *)requests, 1, &span)) \
    X(pthread_cond_timedwait, STRUCT, condition, pthread_cond_timedwait(&condition, &mutex, WALL)) \
    X(monotonic_condition, STRUCT, condition, pthread_cond_timedwait(&monotonic_condition, &mutex, STEADY)) \
    X(pthread_cond_clockwait, STRUCT, condition, pthread_cond_clockwait(&condition, &mutex, CLOCK_MONOTONIC, STEADY)) \
    X(cnd_timedwait, STRUCT, condition, cnd_timedwait(&c11_condition, &c11_mutex, WALL)) \
    X(mtx_timedlock, STRUCT, lock, mtx_timedlock(&c11_mutex, WALL)) \
    X(pthread_mutex_timedlock, STRUCT, lock, pthread_mutex_timedlock(&mutex, WALL)) \
    X(pthread_mutex_clocklock, STRUCT, lock, pthread_mutex_clocklock(&mutex, CLOCK_MONOTONIC, STEADY)) \
    X(pthread_rwlock_timedrdlock, STRUCT, lock, pthread_rwlock_timedrdlock(&rwlock, WALL)) \
    X(pthread_rwlock_timedwrlock, STRUCT, lock, pthread_rwlock_timedwrlock(&rwlock, WALL)) \
    X(pthread_rwlock_clockrdlock, STRUCT, lock, pthread_rwlock_clockrdlock(&rwlock, CLOCK_MONOTONIC, STEADY)) \
    X(pthread_rwlock_clockwrlock, STRUCT, lock, pthread_rwlock_clockwrlock(&rwlock, CLOCK_REALTIME, WALL)) \
    X(pthread_timedjoin_np, NUMBER, thread, pthread_timedjoin_np(thread, nullptr, WALL)) \
    X(pthread_clockjoin_np, NUMBER, thread, pthread_clockjoin_np(thread, nullptr, CLOCK_MONOTONIC, STEADY)) \
    X(sem_timedwait, STRUCT, lock, sem_timedwait(&semaphore, WALL)) \
    X(sem_clockwait, STRUCT, lock, sem_clockwait(&semaphore, CLOCK_MONOTONIC, STEADY)) \
    X(mq_timedsend, STRUCT, full_queue, mq_timedsend(queue, data, 1, 0, WALL)) \
    X(mq_timedreceive, STRUCT, empty_queue, mq_timedreceive(queue, data, 1, nullptr, WALL)) \
    X(pause, NONE, nothing, pause()) \
    X(sigsuspend, NONE, nothing, sigsuspend(&no_signals)) \
    X(sigwaitinfo, NONE, signal, sigwaitinfo(&awaited, nullptr)) \
    X(semop, NONE, system_v, semop(semaphores, &take, 1)) \
    X(msgsnd, NONE, system_v, msgsnd(mailbox, &letter, sizeof letter.text, 0)) \
    X(msgrcv, NONE, system_v, msgrcv(mailbox, &letter, sizeof letter.text, 2, 0)) \
    X(read, SOCKET, input, read(ends[0], data, 1)) \
    X(readv, SOCKET, input, readv(ends[0], &part, 1)) \
    X(recv, SOCKET, input, recv(ends[0], data, 1, 0)) \
    X(recvfrom, SOCKET, input, recvfrom(ends[0], data, 1, 0, nullptr, nullptr)) \
    X(recvmsg, SOCKET, input, recvmsg(ends[0], &message, 0)) \
    X(__read_chk, SOCKET, input, __read_chk(ends[0], data, 1, 1)) \
    X(__recv_chk, SOCKET, input, __recv_chk(ends[0], data, 1, 1, 0)) \
    X(__recvfrom_chk, SOCKET, input, __recvfrom_chk(ends[0], data, 1, 1, 0, nullptr, nullptr)) \
    X(accept, SOCKET, client, accept(ends[0], nullptr, nullptr) >= 0) \
    X(accept4, SOCKET, client, accept4(ends[0], nullptr, nullptr, 0) >= 0) \
    X(write, SOCKET, output, write(ends[0], data, 1)) \
    X(writev, SOCKET, output, writev(ends[0], &part, 1)) \
    X(send, SOCKET, output, send(ends[0], data, 1, 0)) \
    X(sendto, SOCKET, output, sendto(ends[0], data, 1, 0, nullptr, 0)) \
    X(sendmsg, SOCKET, output, sendmsg(ends[0], &message, 0)) \
    X(raw_futex, STRUCT, lock, syscall(SYS_futex, &futex, FUTEX_WAIT, 0, &span)) \
    X(raw_futex_until, STRUCT, lock, syscall(SYS_futex, &futex, FUTEX_WAIT_BITSET, 0, STEADY, nullptr, -1)) \
    X(raw_futex_lock, STRUCT, lock, syscall(SYS_futex, &owner, FUTEX_LOCK_PI, 0, WALL)) \
    X(raw_futexes, STRUCT, lock, syscall(449, (long[]){0, (long)&futex, 2}, 1, 0, STEADY, CLOCK_MONOTONIC)) \
    X(raw_nanosleep, STRUCT, nothing, syscall(SYS_nanosleep, &span, &unslept)) \
    X(raw_clock_nanosleep, STRUCT, nothing, syscall(SYS_clock_nanosleep, CLOCK_MONOTONIC, 0, &span, &unslept)) \
    X(raw_sleep_until, STRUCT, nothing, syscall(SYS_clock_nanosleep, CLOCK_REALTIME, TIMER_ABSTIME, WALL, nullptr)) \
    X(raw_ppoll, STRUCT, input, syscall(SYS_ppoll, &input, 1, &span, nullptr, 8L)) \
    X(raw_pselect, STRUCT, input, syscall(SYS_pselect6, FD_SETSIZE, &inputs, nullptr, nullptr, &span, nullptr)) \
    X(raw_epoll_pwait, NUMBER, input, syscall(SYS_epoll_pwait, epoll, &event, 1, millis, nullptr, 8L)) \
    X(raw_epoll_pwait2, STRUCT, input, syscall(441, epoll, &event, 1, &span, nullptr, 8L)) \
    X(raw_sigtimedwait, STRUCT, signal, syscall(SYS_rt_sigtimedwait, &awaited, nullptr, &span, 8L))

#define DEFINE(name, form, object, call) static long call_##name(void) { return call; }
CALLS(DEFINE)

static const struct call {
    const char *name;
    enum form form;
    void (*block)(void);
    void (*release)(void);
    long (*make)(void);
} *call, calls[] = {
#define LIST(name, form, object, call) {#name, form, block_##object, release_##object, call_##name},
    CALLS(LIST)
};

/* The waiting thread */

static _Atomic pid_t waiter_id;
static sigjmp_buf escape;

/* Covers the frames of the abandoned call, and checks that the clock leaves them alone. */
static void watch_stack(void) {
    volatile char canary[8192];
    for (size_t index = 0; index < sizeof canary; index++) canary[index] = 7;
    wake(getpid(), gettid());
    int64_t start = read_clock(CLOCK_MONOTONIC);
    usleep(unit / 1000);
    show_duration(start, unit);
    int changed = 0;
    for (size_t index = 0; index < sizeof canary; index++) changed += canary[index] != 7;
    SHOW(changed);
}

static void *make_call(void *unused) {
    if (sigsetjmp(escape, 1)) {
        watch_stack();
        exit(0);
    }
    waiter_id = gettid();
    errno = UNTOUCHED;
    long result = call->make();
    int error = errno;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, nullptr);
    uint64_t mask;
    syscall(SYS_rt_sigprocmask, SIG_BLOCK, nullptr, &mask, sizeof mask);
    printf(" result %ld, errno %d, mask %lx, events %d %d, left %ld %ld %ld", result, error, mask, input.revents,
           FD_ISSET(ends[0], &inputs), in_half_hours(span.tv_sec), in_half_hours(micros.tv_sec),
           in_half_hours(unslept.tv_sec));
    return nullptr;
}

static bool is_asleep_or_gone(char state) { return state == 'S' || !state; }

static void await_waiter(void) { AWAIT(waiter_id && is_asleep_or_gone(state_of(waiter_id))); }

static void start(int64_t timeout) {
    length = timeout;
    span = to_timespec(length);
    micros = to_timeval(length);
    millis = length / MILLISECOND;
    seconds = length / SECOND;
    call->block();
    pthread_create(&waiter, nullptr, make_call, nullptr);
    await_waiter();
    wake(getpid(), waiter_id);
    await_waiter();
}

static void join(void) {
    void *result;
    pthread_join(waiter, &result);
    if (result == PTHREAD_CANCELED) printf(" canceled");
}

/* The scenarios */

static void times_out(void) {
    int64_t begin = read_clock(CLOCK_MONOTONIC);
    start(unit);
    /* The timeout must not start again. */
    usleep(unit / 2000);
    wake(getpid(), waiter_id);
    join();
    show_duration(begin, unit);
}

static void has_no_time(void) {
    start(0);
    join();
}

static void has_invalid_time(void) {
    start(-MILLISECOND);
    join();
}

static void is_released(void) {
    start(HOUR);
    call->release();
    join();
}

/* Some calls continue after a signal or a cancellation. */
static void release_and_join(void) {
    await_waiter();
    handle(SIGUSR1, count_signal, 0);
    if (call->release) call->release();
    else pthread_kill(waiter, SIGUSR1);
    join();
}

static void interrupt(void (*handler)(int), int flags) {
    handle(SIGUSR1, handler, flags);
    start(HOUR);
    pthread_kill(waiter, SIGUSR1);
    AWAIT(handled || !state_of(waiter_id));
    release_and_join();
}

static void is_interrupted(void) { interrupt(count_signal, 0); }

static void is_restarted(void) { interrupt(count_signal, SA_RESTART); }

/* The deadline of this wait must not replace that of the interrupted one. */
static void fork_and_wait(int signal) {
    pid_t child = _Fork();
    struct timespec time = to_timespec(read_clock(CLOCK_MONOTONIC) + MILLISECOND);
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, nullptr);
    if (!child) _exit(0);
    show_exit(child);
    handled++;
}

static void has_busy_handler(void) { interrupt(fork_and_wait, 0); }

static void jump(int signal) { siglongjmp(escape, 1); }

static void is_left(void) {
    handle(SIGUSR1, jump, 0);
    start(HOUR);
    pthread_kill(waiter, SIGUSR1);
    join();
}

static void is_canceled(void) {
    start(HOUR);
    pthread_cancel(waiter);
    release_and_join();
}

static void outlasts_fork(void) {
    int64_t begin = read_clock(CLOCK_MONOTONIC);
    start(unit);
    if (!fork()) _exit(usleep(unit / 2000));
    wait(nullptr);
    join();
    show_duration(begin, unit);
}

void check_waits(void) {
    for (call = calls; call < calls + COUNT(calls); call++) {
        if (call->form >= SOCKET) check(call->name, "timeout", times_out);
        if (call->form >= SOCKET) check(call->name, "fork", outlasts_fork);
        if (call->form >= NUMBER) check(call->name, "zero", has_no_time);
        if (call->form == STRUCT) check(call->name, "invalid", has_invalid_time);
        if (call->release) check(call->name, "released", is_released);
        check(call->name, "signal", is_interrupted);
        check(call->name, "SA_RESTART", is_restarted);
        check(call->name, "handler forks and waits", has_busy_handler);
        check(call->name, "siglongjmp", is_left);
        check(call->name, "cancellation", is_canceled);
    }
}
