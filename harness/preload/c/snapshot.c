/* Keeps a Python or Ruby process as it is after its imports, and makes copies of it. The `snapshot` module
 * of the `process` crate is the other side, and describes the protocol.
 *
 * REHEARSE_SNAPSHOT=PID makes such a process a scout if its parent is PID. Its standard input is a
 * socket to the harness.
 */
#include "clock.h"
#include "stacks.h"

#include <dirent.h>
#include <linux/capability.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>

/* A start that is faster than this is not worth the fresh run that a finding on a copy needs. */
#define MIN_SAVING (250 * MILLISECOND)
/* Each candidate costs the scout a copy of the pages that it then touches. */
#define CANDIDATE_INTERVAL (60 * MILLISECOND)
/* The output, the errors, the view and the Landlock rules of a copy. */
#define MAX_DESCRIPTORS 4
/* Older headers lack this number, which is the same on every platform. */
#define LANDLOCK_RESTRICT_SELF 446

typedef int audit_hook(const char *event, void *arguments, void *data);

struct open_files {
    int regular;
    int other;
};

static pid_t scout;
static int channel;
/* The files that the scout has inherited, which fresh processes share too. */
static struct open_files inherited_files;
static nanos next_candidate = MIN_SAVING;
static bool is_importing_early;

static void run_python(const char *code) {
    int (*run)(const char *) = dlsym(RTLD_DEFAULT, "PyRun_SimpleString");
    if (run) run(code);
}

static bool is_scout(void) { return scout && scout == getpid(); }

static void tell(int32_t message) {
    if (KERNEL(SYS_write, channel, (long)&message, sizeof message) < 0) _exit(1);
}

/* What copies cannot share */

static bool has_line(const char *path, const char *part) {
    FILE *file = fopen(path, "re");
    if (!file) return true;
    char line[512];
    bool is_found = false;
    while (!is_found && fgets(line, sizeof line, file)) is_found = strstr(line, part);
    fclose(file);
    return is_found;
}

/* A log does not count. Copies would share the position in any other file, and the other end of a pipe
 * or a socket. */
static struct open_files count_open_files(void) {
    struct open_files count = {0, 0};
    DIR *directory = opendir("/proc/self/fd");
    if (!directory) return count;
    for (struct dirent *entry; (entry = readdir(directory));) {
        int file = parse_number(entry->d_name);
        struct stat status;
        if (fcntl(file, F_GETFL) & O_APPEND || KERNEL(SYS_fstat, file, (long)&status) < 0) continue;
        if (S_ISREG(status.st_mode)) count.regular++;
        else count.other++;
    }
    closedir(directory);
    return count;
}

static bool has_opened_files(void) {
    struct open_files count = count_open_files();
    return count.regular != inherited_files.regular || count.other != inherited_files.other;
}

static bool can_be_copied(void) {
    struct itimerval alarm;
    KERNEL(SYS_getitimer, ITIMER_REAL, (long)&alarm);
    return !timerisset(&alarm.it_value) && has_line("/proc/self/status", "Threads:\t1\n") &&
           !has_line("/proc/thread-self/children", " ") && !has_opened_files() &&
           !has_line("/proc/self/maps", " rw-s ");
}

/* Copying */

/* Like `fork`, but the harness becomes the parent, so that it can wait for the copy as for any other
 * process. No fork handler runs, because the program must not notice. */
static pid_t copy_process(void) {
    /* glibc keeps the ID of the thread at this address. */
    pid_t *thread_id;
    if (prctl(PR_GET_TID_ADDRESS, &thread_id) < 0) return -1;
    pid_t harness = getppid();
    long flags = CLONE_PARENT | CLONE_CHILD_SETTID | CLONE_CHILD_CLEARTID | SIGCHLD;
    /* x86-64 takes the address as the fourth argument, and ARM64 as the fifth. */
    pid_t copy = KERNEL(SYS_clone, flags, 0, 0, (long)thread_id, (long)thread_id);
    if (copy == 0 && (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != harness || setpgid(0, 0) < 0)) _exit(1);
    return copy;
}

static void empty_input(void) {
    int file = open("/dev/null", O_RDONLY);
    if (file < 0 || dup2(file, STDIN_FILENO) < 0) _exit(1);
    close(file);
}

static const char *next_field(const char *field) { return field + strlen(field) + 1; }

/* Python keeps its own copy of the variables, and may pass that to a child. */
static void set_variable(const char *name, const char *value) {
    const char *old = getenv(name);
    if (!*value || (old && !strcmp(old, value))) return;
    setenv(name, value, true);
    static char code[2 * PATH_MAX + 128];
    /* Hexadecimal digits need no quoting. */
    int length = snprintf(code, sizeof code, "__import__('os').environb[b'%s'] = bytes.fromhex('", name);
    for (const char *byte = value; *byte; byte++) length += sprintf(code + length, "%02x", (unsigned char)*byte);
    strcpy(code + length, "')");
    run_python(code);
}

/* The scout has kept the capabilities for this, which the program must not have. */
static bool enter_view(int view) {
    static char directory[PATH_MAX];
    if (!getcwd(directory, sizeof directory) || KERNEL(SYS_setns, view, CLONE_NEWNS) < 0 || chdir(directory) < 0) return false;
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct none[2] = {0};
    return geteuid() == 0 || KERNEL(SYS_capset, (long)&header, (long)none) == 0;
}

static bool use_descriptor(char letter, int file) {
    if (letter == 'v') return enter_view(file);
    if (letter == 'l') return KERNEL(LANDLOCK_RESTRICT_SELF, file, 0) == 0;
    return dup2(file, letter == 'o' ? STDOUT_FILENO : STDERR_FILENO) >= 0;
}

static void join_rehearsal(const char *marker, const int *files, size_t count) {
    const char *clock = next_field(marker);
    const char *stacks = next_field(clock);
    const char *temporary = next_field(stacks);
    const char *letters = next_field(temporary);
    struct rlimit limit = {parse_number(marker), parse_number(marker)};
    bool has_joined = strlen(letters) == count && setrlimit(RLIMIT_RSS, &limit) == 0;
    for (size_t index = 0; has_joined && index < count; index++) {
        has_joined = use_descriptor(letters[index], files[index]);
        close(files[index]);
    }
    /* A copy that is not confined must not run. The harness then starts a fresh process. */
    tell(has_joined ? getpid() : 0);
    if (!has_joined) _exit(1);
    close(channel);
    follow_clock(clock);
    set_variable("REHEARSE_CLOCK", clock);
    record_stacks_in(stacks);
    set_variable("REHEARSE_STACKS", stacks);
    set_variable("TMPDIR", temporary);
    /* Otherwise the first full collection writes to every object, which copies most of the memory. */
    run_python("__import__('gc').freeze()");
}

/* Returns only in a copy. */
static void serve(void) {
    static char request[PATH_MAX];
    for (;;) {
        union {
            struct cmsghdr header;
            char bytes[CMSG_SPACE(MAX_DESCRIPTORS * sizeof(int))];
        } control;
        struct iovec data = {request, sizeof request - 1};
        struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
        if (KERNEL(SYS_recvmsg, channel, (long)&message, MSG_CMSG_CLOEXEC) <= 0 || !message.msg_controllen) _exit(0);
        const int *files = (const int *)CMSG_DATA(&control.header);
        size_t count = (control.header.cmsg_len - CMSG_LEN(0)) / sizeof(int);
        pid_t copy = copy_process();
        if (copy == 0) return join_rehearsal(request, files, count);
        if (copy < 0) tell(0);
        for (size_t index = 0; index < count; index++) close(files[index]);
    }
}

/* Scouting */

/* From its first connection on, what a process does depends on its rehearsal. */
static void end_scouting(void) {
    if (!is_scout()) return;
    tell(0);
    _exit(0);
}

/* Returns true in a copy. */
static bool leave_candidate(void) {
    pid_t candidate = can_be_copied() ? copy_process() : -1;
    if (candidate > 0) tell(candidate);
    if (candidate != 0) return false;
    scout = 0;
    serve();
    return true;
}

/* Returns the path of a file beside this library. It has no quotes or spaces. */
static const char *hook_path(const char *name) {
    static char path[PATH_MAX];
    Dl_info library;
    if (!dladdr(&scout, &library)) _exit(1);
    int directory_length = strrchr(library.dli_fname, '/') - library.dli_fname;
    snprintf(path, sizeof path, "%.*s/%s", directory_length, library.dli_fname, name);
    return path;
}

static bool imports_django_server(void *arguments) {
    void *(*item)(void *, ssize_t) = dlsym(RTLD_DEFAULT, "PyTuple_GetItem");
    int (*compare)(void *, const char *) = dlsym(RTLD_DEFAULT, "PyUnicode_CompareWithASCIIString");
    return !compare(item(arguments, 0), "django.core.wsgi");
}

static void load_django_hook(void) {
    static char code[PATH_MAX + 64];
    if (*code) return;
    snprintf(code, sizeof code, "exec(open(\"%s\").read(), {})", hook_path("snapshot.py"));
    run_python(code);
}

/* Between two imports, Python holds no lock that records its thread's ID. */
static void on_import(void *arguments) {
    if (imports_django_server(arguments)) return load_django_hook();
    nanos used = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    /* A copy must not resume an early import, which could fail or connect. */
    if (used < next_candidate || is_importing_early) return;
    next_candidate = used + CANDIDATE_INTERVAL;
    leave_candidate();
}

static int on_audit_event(const char *event, void *arguments, void *data) {
    (void)data;
    if (!scout) return 0;
    if (!strcmp(event, "import") && is_scout()) on_import(arguments);
    /* `snapshot.py` sends these two around its early imports. */
    if (!strcmp(event, "rehearse.importing") || !strcmp(event, "rehearse.imported")) {
        is_importing_early = !is_importing_early;
        if (!is_importing_early) leave_candidate();
    }
    return 0;
}

/* `snapshot.rb` calls this. It only needs to know whether it is in a copy. */
pid_t fork(void) {
    if (!is_scout() || !getenv("REHEARSE_CANDIDATE")) return NEXT(fork)();
    static bool is_first = true;
    /* Ruby has a few eventfds from its start, and replaces them after a fork. */
    if (is_first) inherited_files.other = count_open_files().other;
    else if (read_clock(CLOCK_PROCESS_CPUTIME_ID) >= MIN_SAVING && leave_candidate()) return 0;
    is_first = false;
    return scout;
}

static void load_ruby_hook(void) {
    char *options;
    if (asprintf(&options, "-r%s %s", hook_path("snapshot.rb"), getenv("RUBYOPT") ?: "") < 0) return;
    setenv("RUBYOPT", options, true);
    free(options);
}

int connect(int socket, __CONST_SOCKADDR_ARG address, socklen_t length) {
    end_scouting();
    send_at_once(socket);
    return NEXT(connect)(socket, address, length);
}

int listen(int socket, int backlog) {
    end_scouting();
    /* Each accepted connection inherits this. */
    send_at_once(socket);
    return NEXT(listen)(socket, backlog);
}

__attribute__((constructor)) static void start(void) {
    const char *harness = getenv("REHEARSE_SNAPSHOT");
    if (!harness || parse_number(harness) != getppid()) return;
    int (*add_hook)(audit_hook *, void *) = dlsym(RTLD_DEFAULT, "PySys_AddAuditHook");
    /* This may be a wrapper that goes on to execute the interpreter. */
    if (!add_hook && !dlsym(RTLD_DEFAULT, "ruby_init")) return;
    unsetenv("REHEARSE_SNAPSHOT");
    scout = getpid();
    channel = fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    empty_input();
    inherited_files = count_open_files();
    if (add_hook) add_hook(on_audit_event, NULL);
    else load_ruby_hook();
}
