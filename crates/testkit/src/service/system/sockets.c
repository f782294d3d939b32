// Sockets, names and epoll. The kernel does not know the descriptors of a simulation, so a call
// that is missing here fails.
#include "layer.h"

#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>

// As in `descriptors.rs`.
#define IS_OURS(fd) ((fd) >= 1 << 30)
#define IS_COUNTER(fd) ((fd) >= 3 << 29)

#define ADDRESSES_MAX 64
#define EVENTS_MAX 64

// Returns 0 unless the descriptor is a real socket.
static int family_of(int fd) {
    int family = 0;
    NEXT(getsockopt)(fd, SOL_SOCKET, SO_DOMAIN, &family, &(socklen_t){sizeof family});
    return family;
}

// `calls.rs` refuses a real socket of the network that a test has brought along.
static int is_network(int fd) {
    return IS_OURS(fd) || (quorate_run && family_of(fd) > AF_UNIX);
}

int socket(int family, int type, int protocol) {
    return quorate_run ? ASK("socket", family, type) : NEXT(socket)(family, type, protocol);
}

int socketpair(int family, int type, int protocol, int ends[2]) {
    if (!quorate_run || (type & 0xf) != SOCK_STREAM) {
        return NEXT(socketpair)(family, type, protocol, ends);
    }
    return ASK("socketpair", type, BYTES(OUT, ends, 2 * sizeof *ends));
}

int bind(int fd, __CONST_SOCKADDR_ARG at, socklen_t size) {
    if (!quorate_run) return NEXT(bind)(fd, at, size);
    return ASK("bind", fd, BYTES(IN, at.__sockaddr__, size));
}

int connect(int fd, __CONST_SOCKADDR_ARG to, socklen_t size) {
    if (!quorate_run) return NEXT(connect)(fd, to, size);
    return ASK("connect", fd, BYTES(IN, to.__sockaddr__, size));
}

int listen(int fd, int backlog) {
    return quorate_run ? ASK("listen", fd) : NEXT(listen)(fd, backlog);
}

#define ADDRESS(at, length) BYTES(OUT, at.__sockaddr__, length ? *length : 0), .size = length

int accept4(int fd, __SOCKADDR_ARG peer, socklen_t *length, int flags) {
    if (!quorate_run) return NEXT(accept4)(fd, peer, length, flags);
    return ASK("accept", fd, flags, ADDRESS(peer, length));
}

int accept(int fd, __SOCKADDR_ARG peer, socklen_t *length) {
    return accept4(fd, peer, length, 0);
}

int getsockname(int fd, __SOCKADDR_ARG at, socklen_t *length) {
    if (!IS_OURS(fd)) return NEXT(getsockname)(fd, at, length);
    return ASK("getsockname", fd, ADDRESS(at, length));
}

int getpeername(int fd, __SOCKADDR_ARG at, socklen_t *length) {
    if (!IS_OURS(fd)) return NEXT(getpeername)(fd, at, length);
    return ASK("getpeername", fd, ADDRESS(at, length));
}

int setsockopt(int fd, int level, int option, const void *value, socklen_t length) {
    if (!IS_OURS(fd)) return NEXT(setsockopt)(fd, level, option, value, length);
    return ASK("setsockopt", fd, level, option, BYTES(IN, value, length));
}

int getsockopt(int fd, int level, int option, void *value, socklen_t *length) {
    if (!IS_OURS(fd)) return NEXT(getsockopt)(fd, level, option, value, length);
    return ASK("getsockopt", fd, level, option, BYTES(OUT, value, *length));
}

int shutdown(int fd, int how) {
    return is_network(fd) ? ASK("shutdown", fd, how) : NEXT(shutdown)(fd, how);
}

ssize_t read(int fd, void *bytes, size_t size) {
    return IS_OURS(fd) ? recv(fd, bytes, size, 0) : NEXT(read)(fd, bytes, size);
}

ssize_t readv(int fd, const struct iovec *list, int count) {
    return is_network(fd) ? ASK("read", fd, PARTS(OUT, list, count)) : NEXT(readv)(fd, list, count);
}

ssize_t recv(int fd, void *bytes, size_t size, int flags) {
    if (!is_network(fd)) return NEXT(recv)(fd, bytes, size, flags);
    return ASK("read", fd, flags, BYTES(OUT, bytes, size));
}

ssize_t write(int fd, const void *bytes, size_t size) {
    // The waker of a runtime may outlive its run, and panics after an error.
    if (IS_COUNTER(fd) && !quorate_run) return size;
    return is_network(fd) ? send(fd, bytes, size, 0) : NEXT(write)(fd, bytes, size);
}

ssize_t writev(int fd, const struct iovec *list, int count) {
    return is_network(fd) ? ASK("write", fd, PARTS(IN, list, count)) : NEXT(writev)(fd, list, count);
}

ssize_t send(int fd, const void *bytes, size_t size, int flags) {
    if (!is_network(fd)) return NEXT(send)(fd, bytes, size, flags);
    return ASK("write", fd, flags, BYTES(IN, bytes, size));
}

ssize_t sendto(int fd, const void *bytes, size_t size, int flags, __CONST_SOCKADDR_ARG to,
               socklen_t length) {
    if (!is_network(fd)) return NEXT(sendto)(fd, bytes, size, flags, to, length);
    return send(fd, bytes, size, flags);
}

ssize_t sendmsg(int fd, const struct msghdr *message, int flags) {
    if (!is_network(fd)) return NEXT(sendmsg)(fd, message, flags);
    return ASK("write", fd, flags, PARTS(IN, message->msg_iov, message->msg_iovlen));
}

int close(int fd) {
    return !IS_OURS(fd) ? NEXT(close)(fd) : quorate_run ? ASK("close", fd) : 0;
}

#define LAST_ARGUMENT(after) ({ \
    va_list list; \
    va_start(list, after); \
    void *last = va_arg(list, void *); \
    va_end(list); \
    last; \
})

int fcntl(int fd, int command, ...) {
    void *argument = LAST_ARGUMENT(command);
    if (!IS_OURS(fd)) return NEXT(fcntl)(fd, command, argument);
    if (command == F_DUPFD || command == F_DUPFD_CLOEXEC) return ASK("dup", fd);
    if (command == F_SETFL) return ASK("set_flags", fd, (intptr_t)argument & O_NONBLOCK);
    return command == F_GETFL ? ASK("flags", fd) : 0;
}

int ioctl(int fd, unsigned long command, ...) {
    int *argument = LAST_ARGUMENT(command);
    if (!IS_OURS(fd) || command != FIONBIO) return NEXT(ioctl)(fd, command, argument);
    return ASK("set_flags", fd, *argument ? O_NONBLOCK : 0);
}

int eventfd(unsigned count, int flags) {
    return quorate_run ? ASK("eventfd", count, flags) : NEXT(eventfd)(count, flags);
}

int epoll_create1(int flags) {
    return quorate_run ? ASK("epoll_create") : NEXT(epoll_create1)(flags);
}

int epoll_ctl(int set, int operation, int fd, struct epoll_event *event) {
    if (!quorate_run) return NEXT(epoll_ctl)(set, operation, fd, event);
    if (operation == EPOLL_CTL_DEL) return ASK("epoll_remove", set, fd);
    // Each runtime of tokio listens to one real socket for signals, with this token.
    if (event->data.u64 == 1 && family_of(fd) == AF_UNIX) return 0;
    uint64_t token = event->data.u64;
    return ASK("epoll_add", set, fd, event->events, BYTES(IN, &token, sizeof token));
}

int epoll_wait(int set, struct epoll_event *events, int count_max, int timeout_ms) {
    if (!quorate_run) return NEXT(epoll_wait)(set, events, count_max, timeout_ms);
    uint64_t found[EVENTS_MAX][2];
    size_t room = (count_max < EVENTS_MAX ? count_max : EVENTS_MAX) * sizeof *found;
    int count = ASK("epoll_wait", set, timeout_ms, BYTES(OUT, found, room));
    for (int index = 0; index < count; index++) {
        events[index] = (struct epoll_event){found[index][0], {.u64 = found[index][1]}};
    }
    return count;
}

int poll(struct pollfd *list, nfds_t count, int timeout_ms) {
    if (!quorate_run) return NEXT(poll)(list, count, timeout_ms);
    int found = ASK("poll", timeout_ms, BYTES(IN | OUT, list, count * sizeof *list));
    return found < 0 && errno == ENOENT ? NEXT(poll)(list, count, timeout_ms) : found;
}

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    if (!quorate_run) return NEXT(getaddrinfo)(host, service, hints, found);
    union { char name[256]; struct sockaddr_in6 addresses[ADDRESSES_MAX]; } data = {0};
    strncpy(data.name, host ? host : "0.0.0.0", sizeof data.name - 1);
    int count = ASK("getaddrinfo", service ? atoi(service) : 0, BYTES(IN | OUT, &data, sizeof data));
    for (*found = NULL; count-- > 0;) {
        // One block for each record, as `freeaddrinfo` expects.
        struct addrinfo *record = malloc(sizeof *record + sizeof *data.addresses);
        if (!record) break;
        struct sockaddr *at = memcpy(record + 1, data.addresses + count, sizeof *data.addresses);
        socklen_t size = at->sa_family == AF_INET ? sizeof *at : sizeof *data.addresses;
        *record = (struct addrinfo){0, at->sa_family, SOCK_STREAM, 0, size, at, NULL, *found};
        *found = record;
    }
    return *found ? 0 : EAI_NONAME;
}

struct hostent *gethostbyname(const char *host) {
    return quorate_run ? (ASK("gethostbyname"), NULL) : NEXT(gethostbyname)(host);
}

int getnameinfo(const struct sockaddr *at, socklen_t size, char *host, socklen_t host_size,
                char *service, socklen_t service_size, int flags) {
    if (quorate_run) flags |= NI_NUMERICHOST;
    return NEXT(getnameinfo)(at, size, host, host_size, service, service_size, flags);
}
