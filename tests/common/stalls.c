// Stalls threads at random, as a busy machine does, so that races show within a few runs.
// `QUORATE_STALLS=1 tests/run` preloads it. It needs Linux.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>

// All calls go through this one, because a simulation replaces `getrandom` and `nanosleep`.
static long (*real)(long, ...);
static __thread __attribute__((tls_model("initial-exec"))) uint64_t state, call_count;

static uint64_t below(uint64_t limit) {
    if (state == 0 && real(SYS_getrandom, &state, sizeof state, 0) < 0) {
        state = (uintptr_t)&state;
    }
    state = state * 6364136223846793005u + 1442695040888963407u;
    return (state >> 33) % limit;
}

// Sleeps for 0.4 to 100 ms: often in a young thread, and seldom in one that has worked much.
static void stall_at_times(void) {
    int error = errno;
    if (below(12 + call_count++ / 3) == 0) {
        struct timespec time = {0, (4000L << below(8)) * (100 + below(100))};
        real(SYS_nanosleep, &time, NULL);
    }
    errno = error;
}

// Rust's locks, channels and condition variables wait and wake through this function.
long syscall(long number, long a, long b, long c, long d, long e, long f) {
    if (real == NULL) {
        real = dlsym(RTLD_NEXT, "syscall");
    }
    long result = real(number, a, b, c, d, e, f);
    if (number == SYS_futex) {
        stall_at_times();
    }
    return result;
}
