// The control of the layer, clocks, random bytes, and the environment of a process.
#include "layer.h"

#include <signal.h>
#include <spawn.h>
#include <sys/syscall.h>
#include <sys/utsname.h>

// A flag of `getrandom` that the kernel refuses. With it, the buffer has an order of `system.rs`.
#define CONTROL_FLAG 0x51000000u
#define CONTROL_SIZE (5 * sizeof(uint64_t))
// Code that reads the clock so often in one step waits for it.
#define CLOCK_READS_MAX 5000000

__thread struct run *quorate_run;

static size_t copy_parts(const struct request *request, uint8_t *data, size_t room, int direction) {
    size_t done = 0;
    for (size_t index = 0; index < request->part_count && done < room; index++) {
        struct iovec part = request->parts[index];
        size_t size = part.iov_len < room - done ? part.iov_len : room - done;
        if (size && direction == IN) memcpy(data + done, part.iov_base, size);
        if (size && direction == OUT) memcpy(part.iov_base, data + done, size);
        done += size;
    }
    return done;
}

// Not inlined, because its frame is too large for the stack of a signal handler.
__attribute__((noinline)) int64_t quorate_ask(struct request request) {
    struct run *run = quorate_run;
    if (!run) return errno = ENOTCONN, -1;
    struct call call = {.arguments = {request.first, request.second, request.third}};
    strncpy(call.name, request.name, sizeof call.name - 1);
    call.size = copy_parts(&request, call.data, sizeof call.data, request.direction & IN);
    int former = errno;
    int64_t result = run->serve(&call);
    errno = result < 0 ? -result : former;
    run->has_escaped |= result == -EPERM;
    if (result < 0) return -1;
    copy_parts(&request, call.data, call.size, request.direction & OUT);
    if (request.size) *request.size = call.size;
    return result;
}

static ssize_t control(void *buffer) {
    static __thread struct run own;
    uint64_t words[5];
    memcpy(words, buffer, CONTROL_SIZE);
    if (words[0] == STEP) {
        own.monotonic = words[1];
        own.time_of_day = words[2];
        own.random_key = words[3];
        own.serve = (int64_t(*)(struct call *))(uintptr_t)words[4];
        own.clock_reads = own.yields = own.has_escaped = 0;
        memset(own.draws, 0, sizeof own.draws);
        quorate_run = &own;
    } else if (words[0] == SAMPLE) {
        quorate_sample((pthread_t)words[1], (uintptr_t *)(uintptr_t)words[2]);
    } else {
        quorate_direct(words[0], words[1], words[2]);
    }
    return __atomic_load_n(&own.is_disturbed, __ATOMIC_RELAXED);
}

// The finalizer of SplitMix64.
static uint64_t mix(uint64_t value) {
    value = (value ^ value >> 30) * 0xbf58476d1ce4e5b9ull;
    value = (value ^ value >> 27) * 0x94d049bb133111ebull;
    return value ^ value >> 31;
}

ssize_t getrandom(void *buffer, size_t size, unsigned flags) {
    struct run *run = quorate_run;
    if (flags == CONTROL_FLAG && size == CONTROL_SIZE) return control(buffer);
    if (!run) return NEXT(getrandom)(buffer, size, flags);
    uint64_t key = mix(mix(run->random_key + size) + run->draws[size % SIZE_CLASSES]++);
    for (size_t index = 0; index < size; index++) ((uint8_t *)buffer)[index] = mix(key + index);
    return size;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    struct run *run = quorate_run;
    if (!run) return NEXT(clock_gettime)(clock, time);
    if (++run->clock_reads == CLOCK_READS_MAX) ASK("clock_gettime");
    if (run->has_escaped) {
        // The run has failed. A racing clock ends all waits, so that it can say so.
        run->monotonic += SECOND;
        run->time_of_day += SECOND;
    }
    int is_of_day = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    uint64_t nanos = is_of_day ? run->time_of_day : run->monotonic;
    time->tv_sec = nanos / SECOND;
    time->tv_nsec = nanos % SECOND;
    return 0;
}

long syscall(long number, ...) {
    long with[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) with[index] = va_arg(list, long);
    va_end(list);
    if (number == SYS_futex) return quorate_futex(with);
    if (quorate_run) {
        if (number == SYS_getrandom) return getrandom((void *)with[0], with[1], with[2]);
        if (number == SYS_socket) return socket(with[0], with[1], with[2]);
#ifdef SYS_io_uring_setup
        if (number == SYS_io_uring_setup) return errno = ENOSYS, -1;
#endif
    }
    return NEXT(syscall)(number, with[0], with[1], with[2], with[3], with[4], with[5]);
}

char *getenv(const char *name) {
    int64_t value = quorate_run ? ASK("getenv", BYTES(IN, name, strlen(name))) : -1;
    return value < 0 ? NEXT(getenv)(name) : (char *)(uintptr_t)value;
}

int setenv(const char *name, const char *value, int replaces) {
    if (!quorate_run) return NEXT(setenv)(name, value, replaces);
    struct iovec parts[] = {{(void *)name, strlen(name) + 1}, {(void *)value, strlen(value) + 1}};
    return replaces || !getenv(name) ? ASK("setenv", PARTS(IN, parts, 2)) : 0;
}

int unsetenv(const char *name) {
    return quorate_run ? ASK("unsetenv", BYTES(IN, name, strlen(name))) : NEXT(unsetenv)(name);
}

int gethostname(char *name, size_t size) {
    return quorate_run ? ASK("gethostname", BYTES(OUT, name, size)) : NEXT(gethostname)(name, size);
}

int uname(struct utsname *names) {
    int result = NEXT(uname)(names);
    return result || !quorate_run ? result : gethostname(names->nodename, sizeof names->nodename - 1);
}

int posix_spawnp(pid_t *child, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const arguments[],
                 char *const environment[]) {
    if (quorate_run) return ASK("fork"), EPERM;
    return NEXT(posix_spawnp)(child, file, actions, attributes, arguments, environment);
}

pid_t fork(void) {
    return quorate_run ? ASK("fork") : NEXT(fork)();
}

// A simulated platform sends only SIGTERM. A handler for the others would keep a terminal from
// ending the tests.
int sigaction(int number, const struct sigaction *action, struct sigaction *former) {
    if (quorate_run && action && number == SIGTERM) return ASK("sigaction");
    int is_stop = number == SIGINT || number == SIGQUIT || number == SIGHUP;
    return NEXT(sigaction)(number, quorate_run && is_stop ? NULL : action, former);
}
