/* Reads and writes. They are timed waits if their socket has SO_RCVTIMEO or SO_SNDTIMEO (see clock.h), and
 * a write can have its stack recorded (see stacks.c). */
#include "clock.h"
#include "stacks.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/uio.h>

/* Most programs never set a timeout, and their calls need no look at the socket. */
static atomic_bool has_timeouts;

/* Turns off Nagle's algorithm if `file` is a TCP socket. It keeps a second write in the kernel for 40 ms of
 * real time. Both peers sleep meanwhile, so the clock would skip to a timeout (`mysql-prepared-autocommit`). */
static void send_at_once(int file) {
    if (!table) return;
    int saved = errno;
    NEXT(setsockopt)(file, IPPROTO_TCP, TCP_NODELAY, &(int){true}, sizeof(int));
    errno = saved;
}

int setsockopt(int file, int level, int option, const void *value, socklen_t size) {
    if (level == SOL_SOCKET && (option == SO_RCVTIMEO || option == SO_SNDTIMEO)) has_timeouts = true;
    int result = NEXT(setsockopt)(file, level, option, value, size);
    if (level == IPPROTO_TCP && option == TCP_NODELAY) send_at_once(file);
    return result;
}

int connect(int socket, __CONST_SOCKADDR_ARG address, socklen_t length) {
    send_at_once(socket);
    return NEXT(connect)(socket, address, length);
}

int listen(int socket, int backlog) {
    /* Each accepted connection inherits this. */
    send_at_once(socket);
    return NEXT(listen)(socket, backlog);
}

/* Begins a wait if `file` is a socket with a timeout for `event`. */
static bool begin_transfer(struct wait *wait, int file, short event) {
    if (!table || !has_timeouts) return false;
    int saved = errno;
    struct timeval timeout = {0, 0};
    getsockopt(file, SOL_SOCKET, event == POLLIN ? SO_RCVTIMEO : SO_SNDTIMEO, &timeout, &(socklen_t){sizeof timeout});
    errno = saved;
    if (!timerisset(&timeout)) return false;
    struct timespec length = from_timeval(timeout);
    begin_for(wait, &length);
    return true;
}

/* Like `resumes`. Another attempt would get the socket's whole timeout again, so the rest of the time is
 * spent in `ppoll`. */
static bool resumes_transfer(struct wait *wait, int file, short event, ssize_t result) {
    while (resumes(wait, result < 0 && errno == EINTR)) {
        result = NEXT(ppoll)(&(struct pollfd){file, event, 0}, 1, wait->timeout, nullptr);
        if (result > 0) return true;
        if (result == 0) errno = EAGAIN;
    }
    return false;
}

#define TRANSFER(file, event, call) ({ \
    struct wait wait; \
    bool is_timed = begin_transfer(&wait, file, event); \
    ssize_t outcome; \
    do outcome = (call); \
    while (is_timed && resumes_transfer(&wait, file, event, outcome)); \
    outcome; })

/* Reading */

ssize_t recv(int file, void *data, size_t size, int flags) {
    ssize_t count = TRANSFER(file, POLLIN, NEXT(recv)(file, data, size, flags));
    follow_database(data, count);
    return count;
}

ssize_t read(int file, void *data, size_t size) {
    return TRANSFER(file, POLLIN, NEXT(read)(file, data, size));
}

ssize_t readv(int file, const struct iovec *parts, int count) {
    return TRANSFER(file, POLLIN, NEXT(readv)(file, parts, count));
}

ssize_t recvfrom(int file, void *data, size_t size, int flags, __SOCKADDR_ARG peer, socklen_t *length) {
    return TRANSFER(file, POLLIN, NEXT(recvfrom)(file, data, size, flags, peer, length));
}

ssize_t recvmsg(int file, struct msghdr *message, int flags) {
    return TRANSFER(file, POLLIN, NEXT(recvmsg)(file, message, flags));
}

int accept(int file, __SOCKADDR_ARG peer, socklen_t *length) {
    return TRANSFER(file, POLLIN, NEXT(accept)(file, peer, length));
}

int accept4(int file, __SOCKADDR_ARG peer, socklen_t *length, int flags) {
    return TRANSFER(file, POLLIN, NEXT(accept4)(file, peer, length, flags));
}

/* A program that was built with _FORTIFY_SOURCE calls these three instead. */
ssize_t __read_chk(int file, void *data, size_t size, size_t room) {
    return TRANSFER(file, POLLIN, NEXT(__read_chk)(file, data, size, room));
}

ssize_t __recv_chk(int file, void *data, size_t size, size_t room, int flags) {
    return TRANSFER(file, POLLIN, NEXT(__recv_chk)(file, data, size, room, flags));
}

ssize_t __recvfrom_chk(int file, void *data, size_t size, size_t room, int flags, __SOCKADDR_ARG peer, socklen_t *length) {
    return TRANSFER(file, POLLIN, NEXT(__recvfrom_chk)(file, data, size, room, flags, peer, length));
}

/* Writing */

ssize_t write(int file, const void *data, size_t size) {
    int64_t start = before_write(file);
    ssize_t written = TRANSFER(file, POLLOUT, NEXT(write)(file, data, size));
    after_write(file, start, written);
    return written;
}

ssize_t writev(int file, const struct iovec *parts, int count) {
    int64_t start = before_write(file);
    ssize_t written = TRANSFER(file, POLLOUT, NEXT(writev)(file, parts, count));
    after_write(file, start, written);
    return written;
}

ssize_t send(int file, const void *data, size_t size, int flags) {
    int64_t start = before_write(file);
    ssize_t written = TRANSFER(file, POLLOUT, NEXT(send)(file, data, size, flags));
    after_write(file, start, written);
    return written;
}

ssize_t sendto(int file, const void *data, size_t size, int flags, __CONST_SOCKADDR_ARG peer, socklen_t length) {
    int64_t start = before_write(file);
    ssize_t written = TRANSFER(file, POLLOUT, NEXT(sendto)(file, data, size, flags, peer, length));
    after_write(file, start, written);
    return written;
}

ssize_t sendmsg(int file, const struct msghdr *message, int flags) {
    int64_t start = before_write(file);
    ssize_t written = TRANSFER(file, POLLOUT, NEXT(sendmsg)(file, message, flags));
    after_write(file, start, written);
    return written;
}
