/* Reaches libc and the kernel past this library's own wrappers. */
#include "common.h"

#include <sys/syscall.h>

#pragma weak dlvsym

#define MAX_ERRNO 4095

/* On x86-64, `dlsym` can return versions of these functions from 2002, which have other types. */
static const char *required_version(const char *name) {
    if (strcmp(name, "pthread_cond_timedwait") == 0) return "GLIBC_2.3.2";
    if (strncmp(name, "timer_", strlen("timer_")) == 0) return "GLIBC_2.3.3";
    return nullptr;
}

/* A program that looks for an optional function finds our wrapper, even if its libc lacks the function. */
static long not_implemented(void) {
    errno = ENOSYS;
    return -1;
}

void *find_next(struct next_function *function) {
    int saved = errno;
    const char *version = required_version(function->name);
    void *address = version && dlvsym ? dlvsym(RTLD_NEXT, function->name, version) : nullptr;
    if (!address) address = dlsym(RTLD_NEXT, function->name);
    if (!address) {
        dlerror(); /* The program must not get our error. */
        address = not_implemented;
    }
    function->address = address;
    errno = saved;
    return address;
}

[[gnu::constructor]] static void find_all(void) {
    extern INTERNAL struct next_function __start_next_functions[], __stop_next_functions[];
    for (struct next_function *function = __start_next_functions; function < __stop_next_functions; function++)
        find_next(function);
}

long call_kernel(long number, const long arguments[6]) {
#if defined(__x86_64__)
    long result;
    register long r10 __asm__("r10") = arguments[3];
    register long r8 __asm__("r8") = arguments[4];
    register long r9 __asm__("r9") = arguments[5];
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(arguments[0]), "S"(arguments[1]), "d"(arguments[2]), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
#else
    register long x8 __asm__("x8") = number;
    register long x0 __asm__("x0") = arguments[0];
    register long x1 __asm__("x1") = arguments[1];
    register long x2 __asm__("x2") = arguments[2];
    register long x3 __asm__("x3") = arguments[3];
    register long x4 __asm__("x4") = arguments[4];
    register long x5 __asm__("x5") = arguments[5];
    __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4), "r"(x5) : "memory");
    long result = x0;
#endif
    if (result >= 0 || result < -MAX_ERRNO) return result;
    errno = -result;
    return -1;
}

/* The entry point. The harness runs the library as a program to see whether an image can load it. */
INTERNAL void probe(void) {
    /* An entry point's stack is not aligned as the compiler expects, so nothing is stored on it. */
    static const long success[6];
    call_kernel(SYS_exit_group, success);
}
