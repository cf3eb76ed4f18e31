/* Deletes a file in each of its volumes, and then takes jobs from Redis. */
#include <netdb.h>
#include <stdio.h>
#include <unistd.h>

int main(void) {
    if (unlink("/uploads/mine") || unlink("/data/mine")) return 1;
    dprintf(STDOUT_FILENO, "deleted\n");
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *found;
    int redis = socket(AF_INET, SOCK_STREAM, 0);
    if (getaddrinfo("redis", "6379", &hints, &found) || connect(redis, found->ai_addr, found->ai_addrlen)) return 1;
    char reply[4096];
    do dprintf(redis, "*3\r\n$5\r\nBRPOP\r\n$4\r\njobs\r\n$1\r\n1\r\n");
    while (read(redis, reply, sizeof reply) > 0);
    return 1;
}
