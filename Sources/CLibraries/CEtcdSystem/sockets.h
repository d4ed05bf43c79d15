// A function for sockets that is missing in Swift's module of the C library.
#include <features.h>
#include <stddef.h>
#include <sys/socket.h>

#ifndef _GNU_SOURCE
// <sys/socket.h> declares this function only if GNU's extensions are enabled.
int accept4(int descriptor, struct sockaddr *address, socklen_t *size, int flags);
#endif

/// Accepts a connection that does not block and that other programs don't inherit. Returns -1 after an error.
static inline int socket_accept(int descriptor) { return accept4(descriptor, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC); }
