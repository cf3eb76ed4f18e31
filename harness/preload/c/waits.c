/* The functions that wait. See clock.h.
 *
 * glibc's functions call each other directly, so each one needs its own wrapper.
 */
#include "clock.h"

#include <aio.h>
#include <mqueue.h>
#include <pthread.h>
#include <semaphore.h>
#include <sys/epoll.h>
#include <sys/msg.h>
#include <sys/select.h>
#include <sys/sem.h>
#include <threads.h>

/* Sleeping */

int nanosleep(const struct timespec *length, struct timespec *unslept) {
    if (!table) return NEXT(nanosleep)(length, unslept);
    int error = clock_nanosleep(CLOCK_REALTIME, 0, length, unslept);
    if (error) errno = error;
    return error ? -1 : 0;
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *unslept) {
    if (!table || !is_valid(time)) return NEXT(clock_nanosleep)(clock, flags, time, unslept);
    bool is_relative = !(flags & TIMER_ABSTIME);
    struct wait wait;
    if (is_relative) begin_for(&wait, counts_cpu(clock) ? nullptr : time);
    else begin_until(&wait, clock, time);
    /* For a CPU clock, the kernel counts this down. */
    struct timespec left = *time;
    int error;
    do error = NEXT(clock_nanosleep)(clock, flags, wait.timeout ?: &left, &left);
    while (resumes(&wait, error == EINTR));
    if (error == EINTR && is_relative && unslept) *unslept = wait.end ? unused_time(&wait, *time) : left;
    return error;
}

int thrd_sleep(const struct timespec *length, struct timespec *unslept) {
    int error = clock_nanosleep(CLOCK_REALTIME, 0, length, unslept);
    if (error == EINTR) return -1;
    return error ? -2 : 0;
}

int usleep(useconds_t micros) {
    struct timespec length = to_timespec(micros * MICROSECOND);
    return nanosleep(&length, nullptr);
}

unsigned sleep(unsigned seconds) {
    struct timespec length = {seconds, 0};
    return nanosleep(&length, &length) < 0 ? length.tv_sec : 0;
}

/* Waiting for a length of time */

int poll(struct pollfd *files, nfds_t count, int timeout) {
    struct wait wait;
    begin_for_millis(&wait, timeout);
    return FINISH(&wait, NEXT(poll)(files, count, millis_left(&wait)));
}

int ppoll(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *mask) {
    struct wait wait;
    begin_for(&wait, timeout);
    mask = use_mask(&wait, mask);
    return FINISH(&wait, NEXT(ppoll)(files, count, wait.timeout, mask));
}

/* A program that was built with _FORTIFY_SOURCE calls these two instead. */
int __poll_chk(struct pollfd *files, nfds_t count, int timeout, size_t room) {
    struct wait wait;
    begin_for_millis(&wait, timeout);
    return FINISH(&wait, NEXT(__poll_chk)(files, count, millis_left(&wait), room));
}

int __ppoll_chk(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *mask,
                size_t room) {
    struct wait wait;
    begin_for(&wait, timeout);
    mask = use_mask(&wait, mask);
    return FINISH(&wait, NEXT(__ppoll_chk)(files, count, wait.timeout, mask, room));
}

int epoll_wait(int epoll, struct epoll_event *events, int count, int timeout) {
    struct wait wait;
    begin_for_millis(&wait, timeout);
    return FINISH(&wait, NEXT(epoll_wait)(epoll, events, count, millis_left(&wait)));
}

int epoll_pwait(int epoll, struct epoll_event *events, int count, int timeout, const sigset_t *mask) {
    struct wait wait;
    begin_for_millis(&wait, timeout);
    mask = use_mask(&wait, mask);
    return FINISH(&wait, NEXT(epoll_pwait)(epoll, events, count, millis_left(&wait), mask));
}

int epoll_pwait2(int epoll, struct epoll_event *events, int count, const struct timespec *timeout,
                 const sigset_t *mask) {
    struct wait wait;
    begin_for(&wait, timeout);
    mask = use_mask(&wait, mask);
    return FINISH(&wait, NEXT(epoll_pwait2)(epoll, events, count, wait.timeout, mask));
}

int pselect(int count, fd_set *reads, fd_set *writes, fd_set *errors, const struct timespec *timeout,
            const sigset_t *mask) {
    struct wait wait;
    begin_for(&wait, timeout);
    mask = use_mask(&wait, mask);
    return FINISH(&wait, NEXT(pselect)(count, reads, writes, errors, wait.timeout, mask));
}

int select(int count, fd_set *reads, fd_set *writes, fd_set *errors, struct timeval *timeout) {
    bool is_invalid = timeout && (timeout->tv_sec < 0 || timeout->tv_usec < 0);
    if (!table || is_invalid) return NEXT(select)(count, reads, writes, errors, timeout);
    struct timespec length = timeout ? from_timeval(*timeout) : to_timespec(0);
    struct wait wait;
    begin_for(&wait, timeout ? &length : nullptr);
    int ready = FINISH(&wait, NEXT(pselect)(count, reads, writes, errors, wait.timeout, nullptr));
    if (wait.end) *timeout = to_timeval(unused_time(&wait, length));
    return ready;
}

int sigtimedwait(const sigset_t *signals, siginfo_t *info, const struct timespec *timeout) {
    struct wait wait;
    begin_for(&wait, timeout);
    return FINISH(&wait, NEXT(sigtimedwait)(signals, info, wait.timeout));
}

int semtimedop(int set, struct sembuf *operations, size_t count, const struct timespec *timeout) {
    struct wait wait;
    begin_for(&wait, timeout);
    return FINISH(&wait, NEXT(semtimedop)(set, operations, count, wait.timeout));
}

int aio_suspend(const struct aiocb *const requests[], int count, const struct timespec *timeout) {
    struct wait wait;
    begin_for(&wait, timeout);
    return FINISH(&wait, NEXT(aio_suspend)(requests, count, wait.timeout));
}

int aio_suspend64(const struct aiocb64 *const requests[], int count, const struct timespec *timeout) {
    struct wait wait;
    begin_for(&wait, timeout);
    return FINISH(&wait, NEXT(aio_suspend64)(requests, count, wait.timeout));
}

/* Waiting until a point in time */

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, UNKNOWN_CLOCK, time);
    return FINISH(&wait, NEXT(pthread_cond_timedwait)(condition, mutex, wait.timeout));
}

int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock,
                           const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, clock, time);
    return FINISH(&wait, NEXT(pthread_cond_clockwait)(condition, mutex, clock, wait.timeout));
}

int pthread_mutex_timedlock(pthread_mutex_t *mutex, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(pthread_mutex_timedlock)(mutex, wait.timeout));
}

int pthread_mutex_clocklock(pthread_mutex_t *mutex, clockid_t clock, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, clock, time);
    return FINISH(&wait, NEXT(pthread_mutex_clocklock)(mutex, clock, wait.timeout));
}

int pthread_rwlock_timedrdlock(pthread_rwlock_t *lock, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(pthread_rwlock_timedrdlock)(lock, wait.timeout));
}

int pthread_rwlock_timedwrlock(pthread_rwlock_t *lock, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(pthread_rwlock_timedwrlock)(lock, wait.timeout));
}

int pthread_rwlock_clockrdlock(pthread_rwlock_t *lock, clockid_t clock, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, clock, time);
    return FINISH(&wait, NEXT(pthread_rwlock_clockrdlock)(lock, clock, wait.timeout));
}

int pthread_rwlock_clockwrlock(pthread_rwlock_t *lock, clockid_t clock, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, clock, time);
    return FINISH(&wait, NEXT(pthread_rwlock_clockwrlock)(lock, clock, wait.timeout));
}

int pthread_timedjoin_np(pthread_t thread, void **value, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(pthread_timedjoin_np)(thread, value, wait.timeout));
}

int pthread_clockjoin_np(pthread_t thread, void **value, clockid_t clock, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, clock, time);
    return FINISH(&wait, NEXT(pthread_clockjoin_np)(thread, value, clock, wait.timeout));
}

int cnd_timedwait(cnd_t *condition, mtx_t *mutex, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(cnd_timedwait)(condition, mutex, wait.timeout));
}

int mtx_timedlock(mtx_t *mutex, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(mtx_timedlock)(mutex, wait.timeout));
}

int sem_timedwait(sem_t *semaphore, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(sem_timedwait)(semaphore, wait.timeout));
}

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, clock, time);
    return FINISH(&wait, NEXT(sem_clockwait)(semaphore, clock, wait.timeout));
}

int mq_timedsend(mqd_t queue, const char *message, size_t size, unsigned priority, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(mq_timedsend)(queue, message, size, priority, wait.timeout));
}

ssize_t mq_timedreceive(mqd_t queue, char *message, size_t size, unsigned *priority, const struct timespec *time) {
    struct wait wait;
    begin_until(&wait, CLOCK_REALTIME, time);
    return FINISH(&wait, NEXT(mq_timedreceive)(queue, message, size, priority, wait.timeout));
}

/* Waiting without a timeout. A thread with a timer gets WAKE here too, and the kernel does not restart
 * these calls after a signal. */

int pause(void) {
    struct wait wait;
    begin_for(&wait, nullptr);
    return FINISH(&wait, NEXT(pause)());
}

int sigsuspend(const sigset_t *mask) {
    struct wait wait;
    begin_for(&wait, nullptr);
    mask = use_mask(&wait, mask);
    return FINISH(&wait, NEXT(sigsuspend)(mask));
}

int sigwaitinfo(const sigset_t *signals, siginfo_t *info) {
    struct wait wait;
    begin_for(&wait, nullptr);
    return FINISH(&wait, NEXT(sigwaitinfo)(signals, info));
}

int semop(int set, struct sembuf *operations, size_t count) {
    struct wait wait;
    begin_for(&wait, nullptr);
    return FINISH(&wait, NEXT(semop)(set, operations, count));
}

int msgsnd(int queue, const void *message, size_t size, int flags) {
    struct wait wait;
    begin_for(&wait, nullptr);
    return FINISH(&wait, NEXT(msgsnd)(queue, message, size, flags));
}

ssize_t msgrcv(int queue, void *message, size_t size, long type, int flags) {
    struct wait wait;
    begin_for(&wait, nullptr);
    return FINISH(&wait, NEXT(msgrcv)(queue, message, size, type, flags));
}
