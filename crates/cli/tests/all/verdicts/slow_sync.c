// A slow disk for one process, loaded with LD_PRELOAD. While the file $SLOW_SYNC contains a number,
// the sync of each file whose path contains $SLOW_FILES takes that many milliseconds longer.

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delay_ms(void) {
    int delay = 0;
    FILE *file = fopen(getenv("SLOW_SYNC"), "r");
    if (file) {
        if (fscanf(file, "%d", &delay) != 1) delay = 0;
        fclose(file);
    }
    return delay;
}

static int slowly(long call, int descriptor) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, getenv("SLOW_FILES"))) {
        for (int waited_ms = 0; waited_ms < delay_ms(); waited_ms += 50) usleep(50000);
    }
    return syscall(call, descriptor);
}

int fdatasync(int descriptor) { return slowly(SYS_fdatasync, descriptor); }

int fsync(int descriptor) { return slowly(SYS_fsync, descriptor); }
