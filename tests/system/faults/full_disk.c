/*
 * A disk that fills up. tests/support/src/full_disk.rs loads it into a process with LD_PRELOAD.
 *
 * DTA_DISK_HOLDS  parts of paths, separated by colons: a file is on this disk if its path contains one of them
 * DTA_DISK        a directory through which the test steers the disk:
 *   writes    gains a byte for each write
 *   limit     a link to a number: from that write on, counted from 1, every write fails with ENOSPC
 *   fatal     a link to a number: syncs count as writes too, and the process that makes that one is killed
 *   unsynced  while this file exists, SQLite's write-ahead log takes every write, and every sync of it fails with EIO
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <unistd.h>

#define REAL(name, type) ((type)dlsym(RTLD_NEXT, name))

static const char *control(const char *name, char path[PATH_MAX])
{
    snprintf(path, PATH_MAX, "%s/%s", getenv("DTA_DISK"), name);
    return path;
}

/* Whether the path of an open file contains one of these parts. */
static int is_named(int fd, const char *parts)
{
    char link[64], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path);

    while (length > 0 && parts && *parts) {
        size_t part = strcspn(parts, ":");
        if (memmem(path, length, parts, part))
            return 1;
        parts += part + (parts[part] == ':');
    }
    return 0;
}

/* Counts a write, and returns its number. Appending is atomic, so threads and processes share one count. */
static long count_write(void)
{
    char path[PATH_MAX];
    int fd = open(control("writes", path), O_WRONLY | O_APPEND | O_CLOEXEC);
    REAL("write", ssize_t (*)(int, const void *, size_t))(fd, ".", 1);
    long number = lseek(fd, 0, SEEK_CUR);
    close(fd);
    return number;
}

/* The number to which a control file links, or 0. */
static long setting(const char *name)
{
    char path[PATH_MAX], number[32] = { 0 };
    return readlink(control(name, path), number, sizeof number - 1) > 0 ? atol(number) : 0;
}

static int is_full(int fd)
{
    if (!is_named(fd, getenv("DTA_DISK_HOLDS")))
        return 0;

    long limit = setting("limit"), fatal = setting("fatal");
    long number = count_write();
    if (number == fatal)
        raise(SIGKILL);
    if (!limit || number < limit)
        return 0;
    errno = ENOSPC;
    return 1;
}

static int is_unsynced(int fd)
{
    char path[PATH_MAX];
    long fatal = setting("fatal");
    if (fatal && count_write() == fatal)
        raise(SIGKILL);

    if (!is_named(fd, ".db-wal") || access(control("unsynced", path), F_OK) != 0)
        return 0;
    errno = EIO;
    return 1;
}

ssize_t write(int fd, const void *data, size_t size)
{
    return is_full(fd) ? -1 : REAL("write", ssize_t (*)(int, const void *, size_t))(fd, data, size);
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    return is_full(fd) ? -1 : REAL("writev", ssize_t (*)(int, const struct iovec *, int))(fd, parts, count);
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t at)
{
    return is_full(fd) ? -1 : REAL("pwrite", ssize_t (*)(int, const void *, size_t, off_t))(fd, data, size, at);
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at)
{
    return is_full(fd) ? -1 : REAL("pwrite64", ssize_t (*)(int, const void *, size_t, off64_t))(fd, data, size, at);
}

int fsync(int fd)
{
    return is_unsynced(fd) ? -1 : REAL("fsync", int (*)(int))(fd);
}

int fdatasync(int fd)
{
    return is_unsynced(fd) ? -1 : REAL("fdatasync", int (*)(int))(fd);
}
