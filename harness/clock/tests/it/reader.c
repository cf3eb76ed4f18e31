/* Prints the first line of a file, once for each function that opens files. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>

#ifdef OWN_FOPEN
FILE *fopen(const char *path, const char *mode) { return fdopen(open(path, O_RDONLY), mode); }
#endif

int main(int count, char **arguments) {
    char line[64];
    fputs(fgets(line, sizeof line, fopen(arguments[1], arguments[2])), stdout);
    fputs(fgets(line, sizeof line, fopen64(arguments[1], arguments[2])), stdout);
}
