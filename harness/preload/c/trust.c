/* Makes a process trust the certificates of the proxies.
 *
 * Some clients bring their own list of authorities, and ignore SSL_CERT_FILE. OpenSSL reads that list
 * with fopen. REHEARSE_AUTHORITIES=FILE names the list to read in its place.
 */
#include "common.h"

/* The lists that certifi, Stripe's clients and the operating system bring. */
static const char *const LISTS[] = {"/cacert.pem", "/ca-certificates.crt", "/ca-bundle.crt"};

static char authorities[PATH_MAX];

static const char *trusted(const char *path, const char *mode) {
    int is_read_only = mode && *mode == 'r' && !strchr(mode, '+');
    const char *name = *authorities && path && is_read_only ? strrchr(path, '/') : nullptr;
    for (size_t index = 0; name && index < sizeof LISTS / sizeof *LISTS; index++)
        if (!strcmp(name, LISTS[index])) return authorities;
    return path;
}

FILE *fopen(const char *path, const char *mode) { return NEXT(fopen)(trusted(path, mode), mode); }

/* On a 64-bit system this is the same function, and recent versions of musl have only the first name. */
FILE *fopen64(const char *path, const char *mode) { return fopen(path, mode); }

[[gnu::constructor]] static void start(void) {
    /* A server may overwrite its environment with its process title. */
    strncpy(authorities, getenv("REHEARSE_AUTHORITIES") ?: "", sizeof authorities - 1);
}
