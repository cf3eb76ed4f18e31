/* The hooks of stacks.c, which sockets.c calls around each write. Both keep errno. */
#pragma once
#include "common.h"

/* Returns the position of the write in its connection, or -1 if it is not to be recorded. */
INTERNAL int64_t before_write(int file);
INTERNAL void after_write(int file, int64_t start, ssize_t count);
