/* Usage: client HOST WORD... Sends one Redis command. Fails unless it runs as PID 1. */
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int main(int count, char **arguments) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    if (getpid() != 1 || getaddrinfo(arguments[1], "6379", &hints, &found)) return 1;
    int redis = socket(found->ai_family, SOCK_STREAM, 0);
    if (connect(redis, found->ai_addr, found->ai_addrlen)) return 2;
    dprintf(redis, "*%d\r\n", count - 2);
    for (int i = 2; i < count; i++) dprintf(redis, "$%zu\r\n%s\r\n", strlen(arguments[i]), arguments[i]);
    char reply[4096];
    return read(redis, reply, sizeof reply) < 1 || *reply == '-';
}
