/* Counts a process's syncs in the first eight bytes of the file that DTA_SYNCS names. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static unsigned long *count;

__attribute__((constructor)) static void map(void) {
    int file = open(getenv("DTA_SYNCS"), O_RDWR);
    count = mmap(NULL, sizeof *count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (count == MAP_FAILED) abort();
    close(file);
}

static int counted(long call, int file) {
    __atomic_fetch_add(count, 1, __ATOMIC_RELAXED);
    return syscall(call, file);
}

int fsync(int file) { return counted(SYS_fsync, file); }
int fdatasync(int file) { return counted(SYS_fdatasync, file); }
