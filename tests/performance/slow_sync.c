// For LD_PRELOAD: delays each sync of a file whose path contains SLOW_SYNC_PATH by SLOW_SYNC_MS, and appends
// one byte to the file SLOW_SYNC_COUNT.
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void delay(int file) {
    char link[32];
    char path[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) < 0 || !strstr(path, getenv("SLOW_SYNC_PATH"))) {
        return;
    }

    int count = open(getenv("SLOW_SYNC_COUNT"), O_WRONLY | O_APPEND | O_CLOEXEC);
    if (write(count, ".", 1) != 1) {
        abort();
    }
    close(count);
    usleep(1000 * atoi(getenv("SLOW_SYNC_MS")));
}

int fsync(int file) {
    delay(file);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    delay(file);
    return syscall(SYS_fdatasync, file);
}
