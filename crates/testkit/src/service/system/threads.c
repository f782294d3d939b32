// The threads of a service, called guests. One runs only while the thread of its run waits for it.
#include "layer.h"

#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <sys/file.h>
#include <sys/syscall.h>

// A thread that yields so often in one turn waits for another one.
#define YIELDS_MAX 1000

struct guest {
    struct run *run;
    sem_t go, back;
    void *(*body)(void *);
    // What the thread of the run is to do for it; null at its end.
    void (*errand)(void *);
    void *argument;
    int is_abandoned;
    long id;
};

// A thread of any run that waits for a futex.
struct waiter {
    struct waiter *next;
    struct run *run;
    uint32_t *address;
};

static __thread struct guest *self;
static pthread_key_t end_key;
static pthread_mutex_t waiters_lock = PTHREAD_MUTEX_INITIALIZER;
static struct waiter *waiters;

// The bounds of the program's static values.
extern char __executable_start __attribute__((weak)), _end __attribute__((weak));

static void await_turn(void) {
    while (sem_wait(&self->go)) {}
    // Others may point into its stack, so that is neither unwound nor freed.
    if (self->is_abandoned) NEXT(syscall)(SYS_exit, 0);
    __atomic_store_n(&self->run->running_guest, self->id, __ATOMIC_RELAXED);
}

// As the destructor of a key it runs after those of Rust's thread-local values.
static void end_guest(void *guest) {
    quorate_run = NULL;
    self->errand = NULL;
    sem_post(&((struct guest *)guest)->back);
}

__attribute__((constructor)) static void create_end_key(void) {
    pthread_key_create(&end_key, end_guest);
}

static void *run_guest(void *guest) {
    self = guest;
    self->id = NEXT(syscall)(SYS_gettid);
    void *argument = self->argument;
    await_turn();
    quorate_run = self->run;
    pthread_setspecific(end_key, guest);
    ASK("enter");
    return self->body(argument);
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*body)(void *),
                   void *argument) {
    if (!quorate_run) return NEXT(pthread_create)(thread, attributes, body, argument);
    struct guest *guest = malloc(sizeof *guest);
    if (!guest) return EAGAIN;
    *guest = (struct guest){.run = quorate_run, .body = body, .argument = argument};
    sem_init(&guest->go, 0, 0);
    sem_init(&guest->back, 0, 0);
    int error = NEXT(pthread_create)(thread, attributes, run_guest, guest);
    if (error) return free(guest), error;
    quorate_run->has_guests = 1;
    ASK("pthread_create", *thread, (uintptr_t)guest);
    return 0;
}

int pthread_join(pthread_t thread, void **result) {
    return quorate_run && ASK("pthread_join", thread) ? errno : NEXT(pthread_join)(thread, result);
}

// Removes one waiter, or all of the present run.
static void remove_waiters(struct waiter *only) {
    pthread_mutex_lock(&waiters_lock);
    for (struct waiter **link = &waiters; *link;) {
        if (only ? *link == only : (*link)->run == quorate_run) *link = (*link)->next;
        else link = &(*link)->next;
    }
    pthread_mutex_unlock(&waiters_lock);
}

void quorate_direct(enum order order, uintptr_t first, uintptr_t second) {
    struct guest *guest = (struct guest *)first;
    switch (order) {
    case RESUME:
        for (;;) {
            sem_post(&guest->go);
            while (sem_wait(&guest->back)) {}
            __atomic_store_n(&guest->run->running_guest, 0, __ATOMIC_RELAXED);
            if (!guest->errand) return free(guest);
            guest->errand(guest->argument);
        }
    case FORWARD:
        if (!quorate_run) return;
        self->errand = (void (*)(void *))first;
        self->argument = (void *)second;
        sem_post(&self->back);
        return await_turn();
    case ABANDON:
        guest->is_abandoned = 1;
        sem_post(&guest->go);
        return;
    default:
        remove_waiters(NULL);
        quorate_run = NULL;
    }
}

// Returns whether the wait has ended within some real time.
static int wait_really(uint32_t *address, int flags, uint32_t expected, int64_t nanos) {
    struct timespec time = {nanos / SECOND, nanos % SECOND};
    int operation = FUTEX_WAIT | (flags & FUTEX_PRIVATE_FLAG);
    return !NEXT(syscall)(SYS_futex, address, operation, expected, &time) || errno != ETIMEDOUT;
}

static long wait_futex(uint32_t *address, int flags, uint32_t expected, int64_t timeout) {
    // Another run may hold a lock for a moment, above all a static one.
    int is_static = (char *)address >= &__executable_start && (char *)address < &_end;
    int may_be_foreign = timeout < 0 && (is_static || !quorate_run->has_guests);
    int64_t patience = quorate_run->has_guests ? SECOND / 50 : SECOND;
    if (may_be_foreign && wait_really(address, flags, expected, patience)) return 0;
    struct waiter waiter = {.run = quorate_run, .address = address};
    pthread_mutex_lock(&waiters_lock);
    waiter.next = waiters;
    __atomic_store_n(&waiters, &waiter, __ATOMIC_SEQ_CST);
    pthread_mutex_unlock(&waiters_lock);
    int is_unchanged = __atomic_load_n(address, __ATOMIC_SEQ_CST) == expected;
    long result = is_unchanged ? ASK("futex_wait", (uintptr_t)address, timeout) : 0;
    // No thread of the run can end the wait.
    while (result > 0 && !wait_really(address, flags, expected, SECOND)) ASK("stuck");
    remove_waiters(&waiter);
    return result < 0 ? (errno = ETIMEDOUT, -1) : 0;
}

// Returns the number of simulated threads that it has woken.
static long wake_futex(uint32_t *address, int count) {
    int is_awaited = 0;
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
    if (!__atomic_load_n(&waiters, __ATOMIC_SEQ_CST)) return 0;
    pthread_mutex_lock(&waiters_lock);
    for (struct waiter *it = waiters; it; it = it->next) {
        if (it->address != address || !it->run->has_guests) continue;
        if (it->run == quorate_run) is_awaited = 1;
        else __atomic_store_n(&it->run->is_disturbed, 1, __ATOMIC_RELAXED);
    }
    pthread_mutex_unlock(&waiters_lock);
    return is_awaited ? ASK("futex_wake", (uintptr_t)address, count) : 0;
}

long quorate_futex(long with[6]) {
    uint32_t *address = (uint32_t *)with[0];
    const struct timespec *time = (struct timespec *)with[3];
    int flags = with[1], operation = flags & FUTEX_CMD_MASK;
    if (quorate_run && operation == FUTEX_WAIT) {
        return wait_futex(address, flags, with[2], nanos_of(time));
    }
    if (quorate_run && operation == FUTEX_WAIT_BITSET) {
        return wait_futex(address, flags, with[2], nanos_until(time, flags & FUTEX_CLOCK_REALTIME));
    }
    long woken = operation == FUTEX_WAKE ? wake_futex(address, with[2]) : 0;
    long result = NEXT(syscall)(SYS_futex, with[0], with[1], with[2], with[3], with[4], with[5]);
    return woken > 0 ? woken : result;
}

int nanosleep(const struct timespec *time, struct timespec *left) {
    return quorate_run ? ASK("sleep", nanos_of(time)) : NEXT(nanosleep)(time, left);
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    if (!quorate_run) return NEXT(clock_nanosleep)(clock, flags, time, left);
    int64_t nanos = flags ? nanos_until(time, clock == CLOCK_REALTIME) : nanos_of(time);
    return ASK("sleep", nanos) ? errno : 0;
}

int flock(int fd, int operation) {
    if (!quorate_run || !self || operation & LOCK_NB) return NEXT(flock)(fd, operation);
    while (NEXT(flock)(fd, operation | LOCK_NB)) {
        if (errno != EWOULDBLOCK || ASK("sleep", SECOND / 1000)) return -1;
    }
    return 0;
}

int sched_yield(void) {
    if (!quorate_run || !self) return NEXT(sched_yield)();
    return ++quorate_run->yields < YIELDS_MAX ? 0 : ASK("sleep", SECOND / 1000);
}
