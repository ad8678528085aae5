/*
 * Counts the syncs of each thread, for costs.py.
 */
#include <sys/syscall.h>
#include <unistd.h>

static __thread int count;

int syncs(void) { return count; }
int fsync(int file) { return count++, syscall(SYS_fsync, file); }
int fdatasync(int file) { return count++, syscall(SYS_fdatasync, file); }
