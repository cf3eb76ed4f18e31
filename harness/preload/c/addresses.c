/* Sends the connections of a process to the harness's proxies, and refuses all others.
 *
 * REHEARSE_ROUTES=DIRECTORY names the process's table, which src/routes.rs writes and describes. Each
 * entry is a symbolic link, so it can be read or added with one atomic system call.
 */
#include "common.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <netdb.h>
#include <stddef.h>
#include <sys/un.h>

#define LOCAL "127.0.0.1"
#define MAX_NAME 256
#define MAX_NAMES 256
/* A client may retry in a tight loop. */
#define MAX_REPORTS 1000

struct endpoint { char ip[INET6_ADDRSTRLEN]; int port; };

static char directory[PATH_MAX / 2];
/* The names that were looked up, so that a report can show the name instead of its address. */
static char names[MAX_NAMES][MAX_NAME];

/* The table */

/* Reads the entry with the formatted key into `value`, which has room for MAX_NAME bytes. */
__attribute__((format(printf, 2, 3))) static int find(char *value, const char *key, ...) {
    char path[PATH_MAX];
    int saved = errno, at = snprintf(path, sizeof path, "%s/", directory);
    va_list list;
    va_start(list, key);
    vsnprintf(path + at, sizeof path - at, key, list);
    va_end(list);
    ssize_t length = readlink(path, value, MAX_NAME - 1);
    value[length < 0 ? 0 : length] = 0;
    errno = saved;
    return length > 0;
}

static void add_port(const char *kind, int port, int value) {
    char path[PATH_MAX], text[16];
    snprintf(path, sizeof path, "%s/%s:%d", directory, kind, port);
    snprintf(text, sizeof text, "%d", value);
    if (symlink(text, path)) {}
}

static void report(const char *event, const char *host, int port, int own_port) {
    static _Atomic int count;
    char path[PATH_MAX], line[2 * MAX_NAME];
    if (count++ >= MAX_REPORTS) return;
    snprintf(path, sizeof path, "%s/log", directory);
    int length = snprintf(line, sizeof line, "%s %d %d %.255s\n", event, port, own_port, host);
    int file = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (file >= 0 && write(file, line, length) < 0) {}
    if (file >= 0) close(file);
}

/* Names */

/* Writes the loopback address that stands for a name. It equals `address_of` in src/routes.rs. */
static uint32_t address_of(const char *name, char *ip) {
    uint32_t hash = 2166136261;
    for (; *name && strcmp(name, "."); name++) hash = (hash ^ tolower((unsigned char)*name)) * 16777619;
    sprintf(ip, "127.%d.%d.%d", 128 + (hash >> 16 & 0xff) % 127, hash >> 8 & 0xff, hash & 0xff);
    return hash;
}

static const char *name_of(const char *ip) {
    char own[INET6_ADDRSTRLEN];
    struct in_addr address;
    if (!inet_pton(AF_INET, ip, &address)) return NULL;
    const char *name = names[ntohl(address.s_addr) % MAX_NAMES];
    address_of(name, own);
    return *name && !strcmp(own, ip) ? name : NULL;
}

/* Returns what to look up in place of `name`. No name reaches a name server. */
static const char *resolve(const char *name, char *ip) {
    char own[MAX_NAME] = {0}, value[MAX_NAME];
    struct in_addr number;
    if (!*directory || !name || !*name || strchr(name, ':') || inet_aton(name, &number)) return name;
    gethostname(own, sizeof own - 1);
    if (!strcasecmp(name, own)) return find(value, "isolated") ? name : LOCAL;
    /* A server that binds the first result must not end up on ::1, where the harness does not look. */
    if (!strcasecmp(name, "localhost")) return LOCAL;
    strncpy(names[address_of(name, ip) % MAX_NAMES], name, MAX_NAME - 1);
    return ip;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    char ip[INET6_ADDRSTRLEN];
    struct addrinfo own = hints ? *hints : (struct addrinfo){0};
    const char *other = own.ai_flags & AI_NUMERICHOST ? name : resolve(name, ip);
    if (other == name) return NEXT(getaddrinfo)(name, service, hints, found);
    if (own.ai_family == AF_INET6 && !strcmp(other, LOCAL)) other = "::1";
    /* On a machine without a network, this flag would hide even a loopback address. */
    own.ai_flags &= ~AI_ADDRCONFIG;
    return NEXT(getaddrinfo)(other, service, &own, found);
}

struct hostent *gethostbyname(const char *name) {
    char ip[INET6_ADDRSTRLEN];
    return NEXT(gethostbyname)(resolve(name, ip));
}

int gethostbyname_r(const char *name, struct hostent *entry, char *buffer, size_t size, struct hostent **found,
                    int *error) {
    char ip[INET6_ADDRSTRLEN];
    return NEXT(gethostbyname_r)(resolve(name, ip), entry, buffer, size, found, error);
}

/* Sockets */

/* Reads an IP address. Every way to write "this machine" becomes LOCAL. */
static int read_endpoint(const struct sockaddr *address, socklen_t length, struct endpoint *result) {
    const struct sockaddr_in *old = (const void *)address;
    const struct sockaddr_in6 *new = (const void *)address;
    if (address->sa_family == AF_INET && length >= sizeof *old)
        inet_ntop(AF_INET, &old->sin_addr, result->ip, sizeof result->ip);
    else if (address->sa_family != AF_INET6 || length < sizeof *new)
        return 0;
    else if (IN6_IS_ADDR_V4MAPPED(&new->sin6_addr))
        inet_ntop(AF_INET, new->sin6_addr.s6_addr + 12, result->ip, sizeof result->ip);
    else
        inet_ntop(AF_INET6, &new->sin6_addr, result->ip, sizeof result->ip);
    if (!strcmp(result->ip, "::1") || !strcmp(result->ip, "::") || !strcmp(result->ip, "0.0.0.0"))
        strcpy(result->ip, LOCAL);
    result->port = ntohs(old->sin_port);
    return 1;
}

/* Writes an IPv4 address in the form that a socket of `family` takes, and returns its length. */
static socklen_t write_endpoint(int family, const char *ip, int port, struct sockaddr_in6 *result) {
    struct sockaddr_in old = {.sin_family = AF_INET, .sin_port = htons(port)};
    inet_pton(AF_INET, ip, &old.sin_addr);
    *result = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = old.sin_port};
    if (family != AF_INET6) return memcpy(result, &old, sizeof old), sizeof old;
    memset(result->sin6_addr.s6_addr + 10, 0xff, 2);
    memcpy(result->sin6_addr.s6_addr + 12, &old.sin_addr, 4);
    return sizeof *result;
}

static int is_routed(int file, const struct sockaddr *address) {
    int saved = errno, type = 0;
    if (*directory && address) getsockopt(file, SOL_SOCKET, SO_TYPE, &type, &(socklen_t){sizeof type});
    errno = saved;
    return type == SOCK_STREAM;
}

static int port_of(int file) {
    struct sockaddr_in6 address = {0};
    getsockname(file, (struct sockaddr *)&address, &(socklen_t){sizeof address});
    return ntohs(address.sin6_port);
}

/* Connects to a `target` of the form IP:PORT. Its port 0 stands for `port`. */
static int connect_to(int file, int family, char *target, int port) {
    char *colon = strchrnul(target, ':');
    if (*colon && atoi(colon + 1)) port = atoi(colon + 1);
    *colon = 0;
    if (family == AF_INET6) setsockopt(file, IPPROTO_IPV6, IPV6_V6ONLY, &(int){0}, sizeof(int));
    if (family == AF_UNIX) {
        /* The proxies listen on TCP, so such a socket takes the place of the program's. */
        int other = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (other < 0) return -1;
        fcntl(other, F_SETFL, fcntl(file, F_GETFL));
        setsockopt(other, IPPROTO_TCP, 1 /* TCP_NODELAY */, &(int){1}, sizeof(int));
        dup3(other, file, fcntl(file, F_GETFD) & FD_CLOEXEC ? O_CLOEXEC : 0);
        close(other);
    }
    struct sockaddr_in6 address;
    socklen_t length = write_endpoint(family, target, port, &address);
    return NEXT(connect)(file, (struct sockaddr *)&address, length);
}

static int refuse(int file, int family, const char *host, int port) {
    char target[MAX_NAME];
    int is_observed = find(target, "observer");
    int result = is_observed ? connect_to(file, family, target, port) : -1;
    int error = is_observed ? errno : ECONNREFUSED;
    report("connect", host, port, is_observed ? port_of(file) : 0);
    errno = error;
    return result;
}

static void read_path(const struct sockaddr *address, socklen_t length, char *path) {
    size_t start = offsetof(struct sockaddr_un, sun_path);
    if (length > start && length <= sizeof(struct sockaddr_un))
        memcpy(path, (const char *)address + start, length - start);
}

/* Programs use Unix sockets for logging, user names and their own children. Only the sockets that the
 * table names, or whose names contain a guarded word, are not passed on. */
static int connect_path(int file, const struct sockaddr *address, socklen_t length) {
    char path[sizeof(struct sockaddr_un)] = {0}, ip[INET6_ADDRSTRLEN], value[MAX_NAME], *rest;
    read_path(address, length, path);
    if (find(value, "../socket:%d", address_of(path, ip) & INT_MAX)) return NEXT(connect)(file, address, length);
    const char *name = strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
    address_of(name, ip);
    if (*name && find(value, "%s", ip))
        return strcmp(value, "allowed") ? connect_to(file, AF_UNIX, value, 0) : NEXT(connect)(file, address, length);
    if (*name && find(value, "guarded"))
        for (char *word = strtok_r(value, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
            if (strstr(name, word)) return refuse(file, AF_UNIX, path, 0);
    return NEXT(connect)(file, address, length);
}

int connect(int file, __CONST_SOCKADDR_ARG argument, socklen_t length) {
    const struct sockaddr *address = argument.__sockaddr__;
    struct endpoint to;
    char value[MAX_NAME];
    if (!is_routed(file, address)) return NEXT(connect)(file, address, length);
    int family = address->sa_family;
    if (family == AF_UNIX) return connect_path(file, address, length);
    if (!read_endpoint(address, length, &to)) return NEXT(connect)(file, address, length);
    int is_local = !strcmp(to.ip, LOCAL), is_isolated = find(value, "isolated");
    if (is_local && find(value, "bind:%d", to.port)) {
        struct sockaddr_in6 moved = {0};
        memcpy(&moved, address, length < sizeof moved ? length : sizeof moved);
        moved.sin6_port = htons(atoi(value));
        return NEXT(connect)(file, (struct sockaddr *)&moved, length < sizeof moved ? length : sizeof moved);
    }
    if (find(value, "%s:%d", to.ip, to.port)) return connect_to(file, family, value, to.port);
    /* In a container, the harness and the other processes have addresses of their own. */
    int is_near = is_local || (!name_of(to.ip) && (is_isolated || find(value, "near:%s", to.ip)));
    if (is_near && find(value, "../own:%d", to.port)) return NEXT(connect)(file, address, length);
    if (find(value, "%s", to.ip)) return connect_to(file, family, value, to.port);
    return refuse(file, family, is_local ? "localhost" : name_of(to.ip) ?: to.ip, to.port);
}

int bind(int file, __CONST_SOCKADDR_ARG argument, socklen_t length) {
    const struct sockaddr *address = argument.__sockaddr__;
    struct endpoint at;
    char value[MAX_NAME];
    if (is_routed(file, address) && address->sa_family == AF_UNIX) {
        char path[sizeof(struct sockaddr_un)] = {0};
        if (NEXT(bind)(file, address, length)) return -1;
        read_path(address, length, path);
        add_port("../socket", address_of(path, at.ip) & INT_MAX, 1);
        return 0;
    }
    if (!is_routed(file, address) || !read_endpoint(address, length, &at)) return NEXT(bind)(file, address, length);
    int saved = errno, is_isolated = find(value, "isolated"), port = at.port;
    /* A port that the harness or the kernel has chosen is private already. */
    int is_fixed = port && (is_isolated || !find(value, "../own:%d", port));
    int is_known = is_fixed && find(value, "bind:%d", port);
    if (is_fixed && !is_isolated) port = is_known ? atoi(value) : 0;
    struct sockaddr_in6 own = {0};
    memcpy(&own, address, length = length < sizeof own ? length : sizeof own);
    if (name_of(at.ip)) length = write_endpoint(address->sa_family, is_isolated ? "0.0.0.0" : LOCAL, 0, &own);
    own.sin6_port = htons(port);
    if (NEXT(bind)(file, (struct sockaddr *)&own, length)) return -1;
    add_port("../own", port_of(file), 1);
    if (is_fixed && !is_known) {
        add_port("bind", at.port, port_of(file));
        report("bind", "localhost", at.port, 0);
    }
    errno = saved;
    return 0;
}

/* Certificates */

/* Some clients bring their own list of authorities, and ignore SSL_CERT_FILE. OpenSSL reads that
 * list with these functions. */
static const char *trusted(const char *path, const char *mode, char *other) {
    const char *name = *directory && path && *mode == 'r' ? strrchr(path, '/') : NULL;
    int may_be_list = name && (strstr(name, ".pem") || strstr(name, ".crt"));
    return may_be_list && find(other, "trust:%s", name + 1) ? other : path;
}

FILE *fopen(const char *path, const char *mode) {
    char other[MAX_NAME];
    return NEXT(fopen)(trusted(path, mode, other), mode);
}

FILE *fopen64(const char *path, const char *mode) {
    char other[MAX_NAME];
    return NEXT(fopen64)(trusted(path, mode, other), mode);
}

__attribute__((constructor)) static void start(void) {
    /* A server may overwrite its environment with its process title. */
    strncpy(directory, getenv("REHEARSE_ROUTES") ?: "", sizeof directory - 1);
}
