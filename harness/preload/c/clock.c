/* The table that a process shares with the harness, and the functions that read the time. See clock.h.
 *
 * REHEARSE_CLOCK=FILE makes a process follow that table. REHEARSE_CLOCKS=DIRECTORY makes a
 * PostgreSQL backend follow DIRECTORY/DATABASE.
 */
#include "clock.h"

#include <elf.h>
#include <pthread.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/timeb.h>
#include <sys/times.h>

#define ID_BITS 24

/* The function behind glibc's `pthread_atfork`. It is null with musl. */
extern int __register_atfork(void (*before)(void), void (*parent)(void), void (*child)(void), void *library)
    __attribute__((weak));

struct table *table;
static char database_clocks[PATH_MAX];
static typeof(clock_gettime) *next_clock_gettime;
static const volatile char *vdso;

/* How this thread names itself in the table, and the result of `getpid` for which that holds. */
THREAD_LOCAL struct {
    int64_t process, thread;
    pid_t pid;
} own;

/* Reading the time */

/* No `dlsym` here: jemalloc reads the clock while `malloc` is not usable yet. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    /* In a Go program, the harness makes the vDSO add the offset. It must not be added twice. */
    bool has_real_time = next_clock_gettime && !(vdso && vdso[EI_PAD]);
    int result = has_real_time ? next_clock_gettime(clock, time) : KERNEL(SYS_clock_gettime, clock, (long)time);
    if (result == 0 && table && !counts_cpu(clock)) *time = to_timespec(to_nanos(time) + table->offset);
    return result;
}

nanos read_clock(clockid_t clock) {
    struct timespec time = {0, 0};
    clock_gettime(clock, &time);
    return to_nanos(&time);
}

nanos now(void) { return read_clock(CLOCK_MONOTONIC); }

int gettimeofday(struct timeval *time, void *zone) {
    /* The header promises that `time` is not null, but callers pass null to get only the zone. */
    struct timeval *volatile output = time;
    if (output) *output = to_timeval(to_timespec(read_clock(CLOCK_REALTIME)));
    return zone ? KERNEL(SYS_gettimeofday, 0, (long)zone) : 0;
}

time_t time(time_t *output) {
    time_t seconds = read_clock(CLOCK_REALTIME) / SECOND;
    if (output) *output = seconds;
    return seconds;
}

int timespec_get(struct timespec *time, int base) {
    int result = NEXT(timespec_get)(time, base);
    if (result == TIME_UTC) clock_gettime(CLOCK_REALTIME, time);
    return result;
}

int ftime(struct timeb *output) {
    nanos time = read_clock(CLOCK_REALTIME);
    *output = (struct timeb){.time = time / SECOND, .millitm = time % SECOND / MILLISECOND};
    return 0;
}

clock_t times(struct tms *usage) {
    clock_t ticks = NEXT(times)(usage);
    return table && ticks != -1 ? ticks + table->offset / (SECOND / sysconf(_SC_CLK_TCK)) : ticks;
}

/* The table */

/* `getpid` is relative to the PID namespace, and the harness may be outside it. The harness's /proc
 * shows its IDs. A container has another /proc, so it names its namespace for the harness to look up. */
static void identify(void) {
    /* `_Fork` and `clone` run no fork handlers, so only the ID shows that this is a new process. */
    pid_t pid = getpid();
    if (own.pid == pid) return;
    int saved = errno;
    char link[64] = {0};
    struct stat file;
    bool is_shared = stat("/proc", &file) == 0 && (int64_t)file.st_dev == table->proc_device;
    if (is_shared && readlink("/proc/thread-self", link, sizeof link - 1) > 0) {
        /* The link is PROCESS/task/THREAD. */
        own.process = parse_number(link);
        own.thread = parse_number(strrchr(link, '/') + 1);
    } else if (stat("/proc/self/ns/pid", &file) == 0) {
        own.process = (int64_t)file.st_ino << ID_BITS | pid;
        own.thread = (int64_t)file.st_ino << ID_BITS | KERNEL(SYS_gettid, 0);
    } else {
        table->overflowed = 1;
    }
    own.pid = pid;
    errno = saved;
}

int64_t own_process(void) {
    identify();
    return own.process;
}

struct entry *publish(nanos deadline, nanos length, bool is_timer) {
    identify();
    for (int64_t index = 0; index < CAPACITY; index++) {
        struct entry *entry = &table->entries[index];
        int64_t unused = 0;
        if (entry->thread || !atomic_compare_exchange_strong(&entry->thread, &unused, own.thread)) continue;
        int64_t used = table->used;
        while (used <= index && !atomic_compare_exchange_weak(&table->used, &used, index + 1)) {}
        entry->process = own.process;
        entry->length = length;
        entry->is_timer = is_timer;
        /* The deadline comes last, because it tells the harness that the entry is complete. */
        entry->deadline = deadline;
        return entry;
    }
    table->overflowed = 1;
    return nullptr;
}

void withdraw(struct entry *entry) {
    /* After a fork, the entry is the parent's. */
    if (!entry || entry->process != own_process()) return;
    entry->deadline = 0;
    entry->thread = 0;
}

/* Joining a clock */

static void arrive(void) {
    int64_t process = own_process();
    table->arrivals[atomic_fetch_add(&table->arrived, 1) % CAPACITY] = process;
}

static void after_fork(void) {
    /* The first process of a new PID namespace can have the same ID as its parent. */
    own.pid = 0;
    forget_timers();
    arrive();
    republish_wait();
}

/* `exec` has ended the waits of the program that this process ran before. */
static void withdraw_inherited(void) {
    int64_t process = own_process();
    for (int index = 0; index < table->used && index < CAPACITY; index++) {
        struct entry *entry = &table->entries[index];
        if (entry->deadline && entry->process == process) withdraw(entry);
    }
}

static void follow_clock(const char *path) {
    if (table) return;
    int saved = errno;
    int file = open(path, O_RDWR | O_CLOEXEC);
    void *memory = mmap(nullptr, sizeof *table, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (file >= 0) close(file);
    if (memory != MAP_FAILED) {
        table = memory;
        withdraw_inherited();
        start_waking();
        adopt_alarm();
        arrive();
        if (__register_atfork) __register_atfork(nullptr, nullptr, after_fork, nullptr);
        else NEXT(pthread_atfork)(nullptr, nullptr, after_fork);
    }
    errno = saved;
}

/* A PostgreSQL backend learns its database from the startup packet of protocol version 3. */
void follow_database(const char *packet, ssize_t size) {
    static const char key[] = "\0database";
    if (!*database_clocks || size <= 8 || packet[size - 1] || memcmp(packet + 4, "\0\3", 2)) return;
    const char *found = memmem(packet, size - 1, key, sizeof key);
    const char *name = found ? found + sizeof key : nullptr;
    static char path[PATH_MAX];
    if (name && !strchr(name, '/') && snprintf(path, sizeof path, "%s/%s", database_clocks, name) < PATH_MAX)
        follow_clock(path);
    *database_clocks = 0;
}

[[gnu::constructor]] static void start(void) {
    vdso = (const char *)getauxval(AT_SYSINFO_EHDR);
    next_clock_gettime = NEXT(clock_gettime);
    /* A server may overwrite its environment with its process title. */
    strncpy(database_clocks, getenv("REHEARSE_CLOCKS") ?: "", sizeof database_clocks - 1);
    const char *path = getenv("REHEARSE_CLOCK");
    if (path) follow_clock(path);
}
