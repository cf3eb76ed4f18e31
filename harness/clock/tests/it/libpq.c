/* With LIBRARY, a libpq that prints its options. Otherwise a client that connects with each function. */
#include <stdio.h>

void *PQconnectdb(const char *text);
void *PQconnectStart(const char *text);
void *PQconnectdbParams(const char *const *keys, const char *const *values, int expands);
void *PQconnectStartParams(const char *const *keys, const char *const *values, int expands);

#ifdef LIBRARY
static void *show_text(const char *text) {
    puts(text);
    return stdout;
}

static void *show_options(const char *const *keys, const char *const *values, int expands) {
    for (; *keys; keys++, values++) printf("%s:%s ", *keys, *values);
    printf("%d\n", expands);
    return stdout;
}

void *PQconnectdb(const char *text) { return show_text(text); }
void *PQconnectStart(const char *text) { return show_text(text); }
void *PQconnectdbParams(const char *const *keys, const char *const *values, int expands) { return show_options(keys, values, expands); }
void *PQconnectStartParams(const char *const *keys, const char *const *values, int expands) { return show_options(keys, values, expands); }
#else
int main(int, char **arguments) {
    const char *text = arguments[1], *keys[] = {"dbname", nullptr}, *values[] = {text, nullptr};
    return !(PQconnectdb(text) && PQconnectStart(text) && PQconnectdbParams(keys, values, 1) && PQconnectStartParams(keys, values, 1));
}
#endif
