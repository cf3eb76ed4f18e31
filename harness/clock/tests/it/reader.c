/* Prints the first line of a file, once for each function that opens files. */
#define _GNU_SOURCE
#include <stdio.h>

int main(int count, char **arguments) {
    char line[64];
    fputs(fgets(line, sizeof line, fopen(arguments[1], arguments[2])), stdout);
    fputs(fgets(line, sizeof line, fopen64(arguments[1], arguments[2])), stdout);
}
