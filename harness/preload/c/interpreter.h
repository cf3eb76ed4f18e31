/* Calls the C interface of an interpreter that is found only at run time. */
#pragma once
#include "common.h"

#define SYMBOL(name) ({ static void *found; found ? found : (found = find_symbol(#name)); })
/* Every argument and result of these interfaces fits in a register. */
#define CALL(name, ...) invoke(SYMBOL(name), (void *[5]){__VA_ARGS__})
#define NUMBER(value) ((int)(intptr_t)(value))
#define WORD(value) ((void *)(intptr_t)(value))

static inline void *find_symbol(const char *name) {
    void *address = dlsym(RTLD_DEFAULT, name);
    if (!address) dlerror(); /* The program must not get our error. */
    return address;
}

static inline void *invoke(void *address, void **arguments) {
    void *(*function)(void *, void *, void *, void *, void *) = address;
    return function(arguments[0], arguments[1], arguments[2], arguments[3], arguments[4]);
}
