// A layer between a test program and the C library. On the thread of a simulation it supplies the
// time and random bytes, and refuses calls that would leave the simulation. Other threads get the
// C library. `system.rs` controls it.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/futex.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>

// A flag of `getrandom` that the kernel refuses. With it, the buffer is a `struct control`.
#define CONTROL_FLAG 0x51000000u
#define SECOND 1000000000ull
// Code that reads the clock so often in one step waits for it.
#define CLOCK_READS_MAX 5000000
#define SIZE_CLASSES 64

enum escape { NONE, THREAD, SOCKET, SLEEP, SPIN, PROGRAM, SIGNAL };

struct control {
    // The simulation sets these for its next step. Times are nanoseconds.
    uint64_t monotonic, time_of_day, random_key;
    // The layer returns these: the first escape, and the timeout of the last `epoll_wait`.
    uint64_t escape, idle_ms;
};

static __thread struct control state;
static __thread uint32_t clock_reads;
// Counted by size, so that a library that seeds itself once in a process shifts no other draws.
static __thread uint32_t draws[SIZE_CLASSES];

#define IS_SIMULATED (state.monotonic != 0)

// The function of this name in the next library.
#define NEXT(name) ({ \
    static void *cached; \
    void *found = __atomic_load_n(&cached, __ATOMIC_RELAXED); \
    if (!found) __atomic_store_n(&cached, found = dlsym(RTLD_NEXT, #name), __ATOMIC_RELAXED); \
    (__typeof__(&name))found; \
})

static int refuse(enum escape escape, int result) {
    if (state.escape == NONE) state.escape = escape;
    errno = EPERM;
    return result;
}

// The finalizer of SplitMix64.
static uint64_t mix(uint64_t value) {
    value = (value ^ value >> 30) * 0xbf58476d1ce4e5b9ull;
    value = (value ^ value >> 27) * 0x94d049bb133111ebull;
    return value ^ value >> 31;
}

static ssize_t exchange(void *buffer) {
    struct control former = state;
    memcpy(&state, buffer, sizeof state);
    memcpy(buffer, &former, sizeof former);
    memset(draws, 0, sizeof draws);
    clock_reads = 0;
    return sizeof state;
}

ssize_t getrandom(void *buffer, size_t size, unsigned flags) {
    if (flags == CONTROL_FLAG && size == sizeof state) return exchange(buffer);
    if (!IS_SIMULATED) return NEXT(getrandom)(buffer, size, flags);
    uint64_t key = mix(mix(state.random_key + size) + draws[size % SIZE_CLASSES]++);
    for (size_t index = 0; index < size; index++) ((uint8_t *)buffer)[index] = mix(key + index);
    return size;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!IS_SIMULATED) return NEXT(clock_gettime)(clock, time);
    if (++clock_reads > CLOCK_READS_MAX) refuse(SPIN, 0);
    if (state.escape != NONE) {
        // The run has failed. A racing clock ends all waits, so that it can say so.
        state.monotonic += SECOND;
        state.time_of_day += SECOND;
    }
    int is_of_day = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    uint64_t nanos = is_of_day ? state.time_of_day : state.monotonic;
    time->tv_sec = nanos / SECOND;
    time->tv_nsec = nanos % SECOND;
    return 0;
}

long syscall(long number, ...) {
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) arguments[index] = va_arg(list, long);
    va_end(list);
    if (IS_SIMULATED && number == SYS_getrandom) {
        return getrandom((void *)arguments[0], arguments[1], arguments[2]);
    }
    if (IS_SIMULATED && number == SYS_futex) {
        int operation = arguments[1] & FUTEX_CMD_MASK;
        // A wait without a timeout may be for a lock that another seed holds for a moment.
        if ((operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET) && arguments[3]) {
            refuse(SLEEP, 0);
            errno = ETIMEDOUT;
            return -1;
        }
    }
    return NEXT(syscall)(
        number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}

// An idle runtime of tokio waits here until its next timer.
int epoll_wait(int poll, struct epoll_event *events, int count_max, int timeout_ms) {
    if (!IS_SIMULATED) return NEXT(epoll_wait)(poll, events, count_max, timeout_ms);
    state.idle_ms = (uint32_t)timeout_ms;
    return 0;
}

int nanosleep(const struct timespec *time, struct timespec *left) {
    return IS_SIMULATED ? refuse(SLEEP, 0) : NEXT(nanosleep)(time, left);
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    return IS_SIMULATED ? refuse(SLEEP, 0) : NEXT(clock_nanosleep)(clock, flags, time, left);
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*body)(void *),
                   void *argument) {
    if (IS_SIMULATED) return refuse(THREAD, EPERM);
    return NEXT(pthread_create)(thread, attributes, body, argument);
}

int posix_spawnp(pid_t *child, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const arguments[],
                 char *const environment[]) {
    if (IS_SIMULATED) return refuse(PROGRAM, EPERM);
    return NEXT(posix_spawnp)(child, file, actions, attributes, arguments, environment);
}

int socket(int domain, int type, int protocol) {
    return IS_SIMULATED ? refuse(SOCKET, -1) : NEXT(socket)(domain, type, protocol);
}

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    return IS_SIMULATED ? refuse(SOCKET, EAI_FAIL) : NEXT(getaddrinfo)(host, service, hints, found);
}

int sigaction(int number, const struct sigaction *action, struct sigaction *former) {
    if (IS_SIMULATED && action && (number == SIGTERM || number == SIGINT)) return refuse(SIGNAL, -1);
    return NEXT(sigaction)(number, action, former);
}

// It cannot return, and must not pass for the success of the tests.
void exit(int status) {
    if (!IS_SIMULATED) NEXT(exit)(status);
    fputs("A simulated process calls `process::exit`. Return from its main function.\n", stderr);
    _Exit(101);
}
