// A slow disk for one process, loaded with LD_PRELOAD. While the file $SLOW_SYNC contains a number,
// each fdatasync takes that many milliseconds longer.

#include <stdio.h>
#include <stdlib.h>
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

int fdatasync(int descriptor) {
    for (int waited_ms = 0; waited_ms < delay_ms(); waited_ms += 50) usleep(50000);
    return syscall(SYS_fdatasync, descriptor);
}
