/*
 * A resolver for names under .test, which all lead to this machine. Before 127.0.0.1, two.test has 127.0.0.2, and
 * deaf.one.test has 127.0.0.3.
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
    const char *first = !strcmp(name, "two.test") ? "127.0.0.2" : !strcmp(name, "deaf.one.test") ? "127.0.0.3" : NULL;
    if (first && !real(first, service, hints, found))
        for (; *found; found = &(*found)->ai_next) {}
    return real("127.0.0.1", service, hints, found);
}
