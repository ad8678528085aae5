/*
 * A disk that hangs: while the file $DTA_HANG exists, opening the directory `anchor` or a file in it does not return.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void hang(const char *path) {
    while (strstr(path, "/anchor") && access(getenv("DTA_HANG"), F_OK) == 0)
        usleep(20000);
}

int open64(const char *path, int flags, mode_t mode) {
    hang(path);
    return ((int (*)(const char *, int, ...))dlsym(RTLD_NEXT, "open64"))(path, flags, mode);
}

DIR *opendir(const char *path) {
    hang(path);
    return ((DIR * (*)(const char *)) dlsym(RTLD_NEXT, "opendir"))(path);
}
