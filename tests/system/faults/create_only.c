/*
 * A share that lets a client create files, but neither rename nor delete one. The generated histories load it into a
 * process with LD_PRELOAD. A file is on the share if its path contains "/off-site/".
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define REAL(name, type) ((type)dlsym(RTLD_NEXT, name))

static int is_refused(int directory, const char *name)
{
    char link[64] = "/proc/self/cwd", base[PATH_MAX] = { 0 }, path[2 * PATH_MAX];
    if (directory != AT_FDCWD)
        snprintf(link, sizeof link, "/proc/self/fd/%d", directory);
    if (name[0] != '/' && readlink(link, base, sizeof base - 1) < 0)
        return 0;

    snprintf(path, sizeof path, "%s/%s", base, name);
    if (!strstr(path, "/off-site/"))
        return 0;
    errno = EPERM;
    return 1;
}

int unlinkat(int directory, const char *name, int flags)
{
    return is_refused(directory, name) ? -1 : REAL("unlinkat", int (*)(int, const char *, int))(directory, name, flags);
}

int unlink(const char *name)
{
    return unlinkat(AT_FDCWD, name, 0);
}

int rmdir(const char *name)
{
    return unlinkat(AT_FDCWD, name, AT_REMOVEDIR);
}

int renameat2(int from_directory, const char *from, int to_directory, const char *to, unsigned flags)
{
    if (is_refused(from_directory, from) || is_refused(to_directory, to))
        return -1;
    return REAL("renameat2", int (*)(int, const char *, int, const char *, unsigned))(from_directory, from, to_directory, to, flags);
}

int renameat(int from_directory, const char *from, int to_directory, const char *to)
{
    return renameat2(from_directory, from, to_directory, to, 0);
}

int rename(const char *from, const char *to)
{
    return renameat2(AT_FDCWD, from, AT_FDCWD, to, 0);
}
