/* Stands between the program and the system (LD_PRELOAD), so that a test can break the program's disk and set its clock.
 *
 * MACHINE names a file of 16 bytes: by how many milliseconds the clock is wrong (a 64-bit integer), and whether the disk is broken
 * (another one). What the program says on its standard output is always written. */

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

struct machine {
    int64_t wrong_ms;
    int64_t is_broken;
};

static volatile struct machine *machine;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("MACHINE");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return;
    void *mapped = mmap(NULL, sizeof *machine, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (mapped != MAP_FAILED)
        machine = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int failed = syscall(SYS_clock_gettime, clock, time);
    if (!failed && clock == CLOCK_REALTIME && machine) {
        int64_t wrong_ms = machine->wrong_ms;
        time->tv_sec += wrong_ms / 1000;
        time->tv_nsec += wrong_ms % 1000 * 1000000;
        if (time->tv_nsec < 0) {
            time->tv_nsec += 1000000000;
            time->tv_sec--;
        } else if (1000000000 <= time->tv_nsec) {
            time->tv_nsec -= 1000000000;
            time->tv_sec++;
        }
    }
    return failed;
}

static int fails(int file) {
    struct stat about;
    if (!machine || !machine->is_broken || file <= STDERR_FILENO || fstat(file, &about) || !S_ISREG(about.st_mode))
        return 0;
    errno = EIO;
    return 1;
}

ssize_t write(int file, const void *bytes, size_t size) {
    return fails(file) ? -1 : syscall(SYS_write, file, bytes, size);
}

ssize_t pwrite64(int file, const void *bytes, size_t size, off64_t at) {
    return fails(file) ? -1 : syscall(SYS_pwrite64, file, bytes, size, at);
}

ssize_t pwritev(int file, const struct iovec *parts, int count, off_t at) {
    return fails(file) ? -1 : syscall(SYS_pwritev, file, parts, count, at, 0);
}
