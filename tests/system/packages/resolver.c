/*
 * A resolver for names under .test, which all lead to this machine. two.test has 127.0.0.2 before 127.0.0.1.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    const char *ending = name ? strrchr(name, '.') : NULL;
    if (!ending || strcmp(ending, ".test"))
        return real(name, service, hints, found);
    if (!strcmp(name, "two.test") && !real("127.0.0.2", service, hints, found))
        for (; *found; found = &(*found)->ai_next) {}
    return real("127.0.0.1", service, hints, found);
}
