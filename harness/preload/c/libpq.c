/* Lets a client of libpq log in through a proxy although it has `channel_binding=require`.
 *
 * With that option, the server must prove that it knows the client's password. A proxy accepts any
 * password, and knows none. The option therefore becomes `prefer`, with which a real server still binds.
 * Like trust.c, this applies only if REHEARSE_AUTHORITIES is set.
 */
#include "common.h"

#include <link.h>

#define OPTION "channel_binding"

static bool is_proxied;

struct search {
    const char *name;
    void *own;
    void *found;
};

static void look_in(const char *file, struct search *search) {
    void *library = file && *file ? dlopen(file, RTLD_LAZY | RTLD_NOLOAD) : nullptr;
    if (!library) return;
    void *address = dlsym(library, search->name);
    if (address != search->own) search->found = address;
    dlclose(library);
}

/* The loader holds a lock during this callback, so it only notes the name. */
static int note_libpq(struct dl_phdr_info *library, size_t, void *file) {
    if (!strstr(library->dlpi_name, "libpq")) return 0;
    *(const char **)file = library->dlpi_name;
    return 1;
}

/* Returns the function that `caller` would have got. An extension of an interpreter often has a private
 * copy of libpq, which RTLD_NEXT does not find. */
static void *find_original(const char *name, void *own, void *caller) {
    struct search search = {name, own, dlsym(RTLD_NEXT, name)};
    Dl_info info;
    if (!search.found && dladdr(caller, &info)) look_in(info.dli_fname, &search);
    /* After a tail call, the caller is unknown. */
    const char *file = nullptr;
    if (!search.found && dl_iterate_phdr(note_libpq, &file)) look_in(file, &search);
    dlerror(); /* The program must not get our error. */
    return search.found;
}

#define ORIGINAL(name) ((typeof(name) *)find_original(#name, name, __builtin_return_address(0)))

static bool may_require_binding(const char *text) {
    return is_proxied && ((text && strstr(text, OPTION)) || getenv("PGCHANNELBINDING"));
}

typedef void *connect_function(const char *const *keys, const char *const *values, int expands);

static void *connect_with(connect_function *open, const char *const *keys, const char *const *values, int expands) {
    int count = 0;
    bool is_affected = false;
    for (; keys[count]; count++) is_affected |= may_require_binding(keys[count]) || may_require_binding(values[count]);
    if (!is_affected) return open(keys, values, expands);
    /* The last value of an option counts. */
    const char *new_keys[count + 2], *new_values[count + 2];
    memcpy(new_keys, keys, count * sizeof *keys);
    memcpy(new_values, values, count * sizeof *values);
    new_keys[count] = OPTION;
    new_values[count] = "prefer";
    new_keys[count + 1] = new_values[count + 1] = nullptr;
    return open(new_keys, new_values, expands);
}

/* Each returns a null pointer, which means "out of memory", if the process has no libpq. */
#define REPLACE(with_text, with_arrays) \
    void *with_arrays(const char *const *keys, const char *const *values, int expands) { \
        connect_function *open = ORIGINAL(with_arrays); \
        return open ? connect_with(open, keys, values, expands) : nullptr; \
    } \
    void *with_text(const char *text) { \
        if (!may_require_binding(text)) { \
            typeof(with_text) *open = ORIGINAL(with_text); \
            return open ? open(text) : nullptr; \
        } \
        connect_function *open = ORIGINAL(with_arrays); \
        return open ? connect_with(open, (const char *[]){"dbname", nullptr}, &text, 1) : nullptr; \
    }

REPLACE(PQconnectdb, PQconnectdbParams)
REPLACE(PQconnectStart, PQconnectStartParams)

[[gnu::constructor]] static void start(void) { is_proxied = getenv("REHEARSE_AUTHORITIES"); }
