/* The harness's program inside containers. src/container.rs describes its two jobs.
 *
 *   launcher run SOCKET PROGRAM [ARGUMENT]...    installs the filter, and becomes PROGRAM
 *   launcher help SOCKET                         opens files of contained processes for the harness
 *
 * It uses no C library, because it must run in any image. The headers supply only types and numbers.
 * A system call returns a negative errno if it fails, and the harness gets results in that form too.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/limits.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>

/* Older headers lack these. They are the same on every architecture. */
enum { PIDFD_OPEN = 434, PIDFD_GETFD = 438 };
enum { SPEC_ALLOW = 1 << 2, NEW_LISTENER = 1 << 3, WAIT_KILLABLE_RECV = 1 << 5 };

/* The exit code with which `docker run` reports a failure of its own. */
#define FAILURE 125

#if defined(__x86_64__)
__asm__(".text\n.globl _start\n_start: mov %rsp, %rdi\ncall start");

static long call(long number, long a, long b, long c, long d) {
    register long fourth __asm__("r10") = d, fifth __asm__("r8") = 0;
    __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c), "r"(fourth), "r"(fifth) : "rcx", "r11", "memory");
    return number;
}
#else
__asm__(".text\n.globl _start\n_start: mov x0, sp\nbl start");

static long call(long number, long a, long b, long c, long d) {
    register long x0 __asm__("x0") = a, x1 __asm__("x1") = b, x2 __asm__("x2") = c, x3 __asm__("x3") = d;
    register long x4 __asm__("x4") = 0, x8 __asm__("x8") = number;
    __asm__ volatile("svc 0" : "+r"(x0) : "r"(x1), "r"(x2), "r"(x3), "r"(x4), "r"(x8) : "memory");
    return x0;
}
#endif
#define PADDED(number, a, b, c, d, ...) call(number, (long)(a), (long)(b), (long)(c), (long)(d))
#define CALL(...) PADDED(__VA_ARGS__, 0, 0, 0, 0, 0)

[[noreturn]] static void quit(int code) {
    for (;;) CALL(SYS_exit_group, code);
}

/* Text */

/* Returns the number of bytes before `stop` or the end. */
static long span(const char *text, char stop) {
    long length = 0;
    while (text[length] && text[length] != stop) length++;
    return length;
}

/* Returns what follows `prefix`, or null if `text` does not start with it. */
static const char *after(const char *text, const char *prefix) {
    while (*prefix)
        if (*text++ != *prefix++) return 0;
    return text;
}

/* These three write a terminated string at `to`, and return its end. */
static char *put_until(char *to, const char *text, char stop) {
    while (*text && *text != stop) *to++ = *text++;
    *to = 0;
    return to;
}

static char *put(char *to, const char *text) { return put_until(to, text, 0); }

static char *put_number(char *to, unsigned number) {
    char digit[] = {'0' + number % 10, 0};
    return put(number < 10 ? to : put_number(to, number / 10), digit);
}

/* The connection to the harness. Any failure ends the launcher, so no program runs uncontained. */

static int harness;

static void connect_to_harness(const char *path) {
    static struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (span(path, 0) >= (long)sizeof address.sun_path) quit(FAILURE);
    put(address.sun_path, path);
    harness = CALL(SYS_socket, AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC);
    if (CALL(SYS_connect, harness, &address, sizeof address)) quit(FAILURE);
}

static void receive(void *buffer, long size) {
    for (long done = 0, count; done < size; done += count) {
        count = CALL(SYS_read, harness, (char *)buffer + done, size - done);
        if (count <= 0) quit(FAILURE);
    }
}

static int receive_number(void) {
    int number;
    receive(&number, sizeof number);
    return number;
}

static void send_number(int number) {
    if (CALL(SYS_write, harness, &number, sizeof number) != sizeof number) quit(FAILURE);
}

static void send_file(int file) {
    static union { struct cmsghdr header; char space[CMSG_SPACE(sizeof(int))]; } control = {
        .header = {.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    static int success;
    static struct iovec content = {&success, sizeof success};
    static struct msghdr message = {
        .msg_iov = &content, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    __builtin_memcpy(CMSG_DATA(&control.header), &file, sizeof file);
    if (CALL(SYS_sendmsg, harness, &message) != sizeof success) quit(FAILURE);
}

/* `run`, whose other side is src/linux/launcher.rs */

/* Returns the listener. `Listener::install` in src/linux/listener.rs explains the flags. */
static int install_filter(void) {
    static struct sock_filter filter[BPF_MAXINSNS];
    struct sock_fprog program = {receive_number(), filter};
    if (program.len > BPF_MAXINSNS) return -E2BIG;
    receive(filter, program.len * sizeof *filter);
    CALL(SYS_prctl, PR_SET_NO_NEW_PRIVS, 1);
    int flags = NEW_LISTENER | SPEC_ALLOW;
    int listener = CALL(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags | WAIT_KILLABLE_RECV, &program);
    return listener == -EINVAL ? CALL(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program) : listener;
}

/* Searches PATH as the container engine would have. Returns only if it fails. */
static int execute(char **command, char **environment) {
    static char path[PATH_MAX];
    const char *name = command[0], *directories = 0;
    if (name[span(name, '/')]) return CALL(SYS_execve, name, command, environment);
    for (char **variable = environment; *variable && !directories; variable++) directories = after(*variable, "PATH=");
    int error = -ENOENT;
    while (directories) {
        long length = span(directories, ':');
        if (length + span(name, 0) + sizeof "./" > sizeof path) return -ENAMETOOLONG;
        put(put(put_until(path, length ? directories : ".", ':'), "/"), name);
        int result = CALL(SYS_execve, path, command, environment);
        if (result == -EACCES) error = result;
        else if (result != -ENOENT && result != -ENOTDIR) return result;
        directories = after(directories + length, ":");
    }
    return error;
}

static void run(char **command, char **environment) {
    int listener = install_filter();
    /* The filter would stop `sendmsg`, so the harness gets only the number, and takes the file itself. */
    send_number(listener);
    if (listener < 0) return;
    receive_number();
    /* On success, this closes both the listener and the connection. */
    send_number(execute(command, environment));
}

/* `help`, whose other side is src/linux/inspector.rs */

enum { MEMORY, OPEN_FILE, FILE_INFO, NEW_SOCKET };
struct request { int item, task, descriptor; };

/* Only the containers of this run have its copy of the launcher. */
static int is_in_run(int directory, const char *launcher) {
    static char path[sizeof "root" + PATH_MAX];
    static struct stat ours, theirs;
    put(put(path, "root"), launcher);
    if (CALL(SYS_newfstatat, AT_FDCWD, launcher, &ours) || CALL(SYS_newfstatat, directory, path, &theirs)) return 0;
    return ours.st_dev == theirs.st_dev && ours.st_ino == theirs.st_ino;
}

static int borrow(int process, int descriptor) {
    int handle = CALL(PIDFD_OPEN, process);
    if (handle < 0) return handle;
    int file = CALL(PIDFD_GETFD, handle, descriptor);
    CALL(SYS_close, handle);
    return file;
}

static int create_socket(int directory) {
    int own = CALL(SYS_openat, AT_FDCWD, "/proc/self/ns/net", O_RDONLY);
    int network = CALL(SYS_openat, directory, "ns/net", O_RDONLY);
    int result = network < 0 ? network : CALL(SYS_setns, network, CLONE_NEWNET);
    if (result == 0) {
        result = CALL(SYS_socket, AF_INET, SOCK_STREAM);
        if (CALL(SYS_setns, own, CLONE_NEWNET)) quit(FAILURE);
    }
    CALL(SYS_close, network);
    CALL(SYS_close, own);
    return result;
}

static int open_item(int directory, const struct request *request) {
    char path[32];
    switch (request->item) {
    case MEMORY: return CALL(SYS_openat, directory, "mem", O_RDWR);
    case OPEN_FILE: return borrow(request->task, request->descriptor);
    case FILE_INFO:
        put_number(put(path, "fdinfo/"), request->descriptor);
        return CALL(SYS_openat, directory, path, O_RDONLY);
    case NEW_SOCKET: return create_socket(directory);
    default: return -EINVAL;
    }
}

static void help(const char *launcher) {
    send_number(CALL(SYS_getpid));
    for (;;) {
        struct request request;
        char path[32];
        receive(&request, sizeof request);
        put_number(put(path, "/proc/"), request.task);
        int directory = CALL(SYS_openat, AT_FDCWD, path, O_PATH);
        int file = is_in_run(directory, launcher) ? open_item(directory, &request) : -EPERM;
        CALL(SYS_close, directory);
        if (file >= 0) {
            send_file(file);
            CALL(SYS_close, file);
        }
        /* The result comes last. Until then, our copy would keep a socket open after its process closed it. */
        send_number(file);
    }
}

/* The kernel starts a program with the number of arguments, the arguments and the environment on its stack. */
[[gnu::used, noreturn]] void start(long *stack) {
    long count = stack[0];
    char **arguments = (char **)(stack + 1);
    if (count < 3) quit(FAILURE);
    connect_to_harness(arguments[2]);
    if (after(arguments[1], "help")) help(arguments[0]);
    else if (count > 3) run(arguments + 3, arguments + count + 1);
    quit(FAILURE);
}
