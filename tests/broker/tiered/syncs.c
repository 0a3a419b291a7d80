/* Notes how much of each file the program has synced (LD_PRELOAD), so that a test can take the rest away as a power cut does.
 *
 * Each sync appends the file's inode and its size to the file that SYNCS names. */

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_and_note(long call, int file) {
    struct stat about;
    int is_known = !fstat(file, &about);
    int failed = syscall(call, file);
    int notes = is_known && !failed ? open(getenv("SYNCS"), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600) : -1;
    if (0 <= notes) {
        dprintf(notes, "%llu %lld\n", (unsigned long long)about.st_ino, (long long)about.st_size);
        close(notes);
    }
    return failed;
}

int fsync(int file) {
    return sync_and_note(SYS_fsync, file);
}

int fdatasync(int file) {
    return sync_and_note(SYS_fdatasync, file);
}
