// A layer between a test program and the C library. On the threads of a simulation it supplies
// the time and random bytes, and passes other calls to `calls.rs`. Other threads get the C library.
#define _GNU_SOURCE
// These would rename the functions that the layer defines.
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000ll
#define SIZE_CLASSES 64
// As in `sampling.rs`.
#define SAMPLED_FRAMES_MAX 128

// As `SystemCall` in `calls.rs`.
struct call {
    char name[16];
    int64_t arguments[3];
    size_t size;
    uint8_t data[16384];
};

// What the threads of one run share. Only one of them runs at a time.
struct run {
    // Times are nanoseconds.
    uint64_t monotonic, time_of_day, random_key;
    int64_t (*serve)(struct call *);
    uint32_t clock_reads, yields, has_escaped, has_guests, is_disturbed;
    // The id of the guest that has the turn, or 0.
    long running_guest;
    // Counted by size, so that a library that seeds itself once in a process shifts no other draws.
    uint32_t draws[SIZE_CLASSES];
};

// Null outside a simulation.
extern __thread struct run *quorate_run;

struct request {
    const char *name;
    int64_t first, second, third;
    const struct iovec *parts;
    size_t part_count;
    enum { IN = 1, OUT = 2 } direction;
    // Receives the size of the output.
    socklen_t *size;
};

// Returns the result of `calls.rs`, or -1 with `errno`.
int64_t quorate_ask(struct request request);

#define ASK(...) quorate_ask((struct request){.name = __VA_ARGS__})
#define PARTS(way, list, count) .direction = (way), .parts = (list), .part_count = (count)
#define BYTES(way, start, size) PARTS(way, (&(struct iovec){(void *)(start), (size)}), 1)

// The function of this name in the next library.
#define NEXT(name) ({ \
    static void *cached; \
    void *next = __atomic_load_n(&cached, __ATOMIC_RELAXED); \
    if (!next) __atomic_store_n(&cached, next = dlsym(RTLD_NEXT, #name), __ATOMIC_RELAXED); \
    (__typeof__(&name))next; \
})

// As `Order` in `system.rs`.
enum order { STEP, END, RESUME, FORWARD, ABANDON, SAMPLE };

// Those of `threads.c`.
void quorate_direct(enum order order, uintptr_t first, uintptr_t second);
long quorate_futex(long arguments[6]);

// Writes the stack of the run on this thread to `frames`, or leaves them as they are.
void quorate_sample(pthread_t thread, uintptr_t *frames);

// Returns -1 for a time that no run reaches.
static inline int64_t nanos_of(const struct timespec *time) {
    return time && time->tv_sec < INT64_MAX / SECOND ? time->tv_sec * SECOND + time->tv_nsec : -1;
}

static inline int64_t nanos_until(const struct timespec *time, int is_of_day) {
    int64_t end = nanos_of(time);
    int64_t now = is_of_day ? quorate_run->time_of_day : quorate_run->monotonic;
    return end < 0 ? -1 : end > now ? end - now : 0;
}
