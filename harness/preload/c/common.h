/* The helpers that all parts of the preloaded library share.
 *
 * This code runs inside other programs: it keeps errno, survives fork and signals, and allocates only
 * through dlsym. A part whose environment variable is not set passes every call on unchanged.
 *
 * musl's loader stops a program if one symbol is missing. Use only functions that musl has too, or
 * declare them weak.
 */
#pragma once
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* Any other function that is not static replaces the program's function of that name. */
#define INTERNAL __attribute__((visibility("hidden")))
/* The default model allocates on first use, which a signal handler must not do. */
#define THREAD_LOCAL [[gnu::tls_model("initial-exec")]] static thread_local

struct next_function {
    const char *name;
    void *address;
};

INTERNAL void *find_next(struct next_function *function);

/* The function that the program would call without this library. The section lets common.c look up all
 * of them at the start, because `dlsym` is not safe in a signal handler. */
#define NEXT(name) ({ \
    static struct next_function next __attribute__((section("next_functions"))) = {#name, nullptr}; \
    (typeof(name) *)(next.address ?: find_next(&next)); })

/* Makes a system call. This library replaces `syscall`, and must work before `dlsym` does. */
INTERNAL long call_kernel(long number, const long arguments[6]);
#define KERNEL(number, ...) call_kernel(number, (long[6]){__VA_ARGS__})

/* Recent glibc headers turn `strtol` and `atol` into a symbol that musl lacks. */
static inline int64_t parse_number(const char *text) {
    int64_t number = 0;
    for (; *text >= '0' && *text <= '9'; text++) number = number * 10 + (*text - '0');
    return number;
}
