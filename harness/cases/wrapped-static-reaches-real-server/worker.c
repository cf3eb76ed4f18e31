/* Counts each job, with a hard-coded address. A crash before LREM counts it twice. */
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#ifndef HOST
#define HOST "localhost"
#define PORT "11092"
#endif

static int dial(const char *host, const char *port) {
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *found;
    int file = socket(AF_INET, SOCK_STREAM, 0);
    if (!getaddrinfo(host, port, &hints, &found) && !connect(file, found->ai_addr, found->ai_addrlen)) return file;
    fprintf(stderr, "cannot connect to %s:%s\n", host, port);
    return -1;
}

static char *call(int file, int count, char **words) {
    static char text[4096];
    int at = sprintf(text, "*%d\r\n", count);
    for (int i = 0; i < count; i++) at += sprintf(text + at, "$%zu\r\n%s\r\n", strlen(words[i]), words[i]);
    if (write(file, text, at) < 0 || (at = read(file, text, sizeof text - 1)) < 2 || *text == '-') exit(1);
    text[at - 2] = 0;
    return *text == '$' && text[1] != '-' ? strdup(strchr(text, '\n') + 1) : NULL;
}
#define CALL(...) call(redis, sizeof((char *[]){__VA_ARGS__}) / sizeof(char *), (char *[]){__VA_ARGS__})

int main(void) {
    int redis = dial(HOST, PORT);
    CALL("DEL", "precious");
    for (;;) {
        char *job = CALL("LINDEX", "busy", "0") ?: CALL("BRPOPLPUSH", "jobs", "busy", "1");
        if (!job) continue;
        CALL("INCR", "count");
        CALL("LREM", "busy", "1", job);
    }
}
