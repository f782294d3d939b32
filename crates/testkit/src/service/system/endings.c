// The ends of a process that never return, and the stack of a thread that does not wait.
#include "layer.h"

#include <link.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unwind.h>

// The function of `std` that ends a process is among so many callers.
#define CALLERS_MAX 8
// Programs ignore this signal unless they ask for it.
#define SAMPLE_SIGNAL SIGURG

struct stack_walk {
    uintptr_t *frames;
    size_t count, count_max;
    // Whether a frame is the start of its function, and not the address of its call.
    int wants_functions;
};

static _Unwind_Reason_Code note_frame(struct _Unwind_Context *frame, void *argument) {
    struct stack_walk *walk = argument;
    walk->frames[walk->count++] =
        walk->wants_functions ? _Unwind_GetRegionStart(frame) : _Unwind_GetIP(frame);
    return walk->count < walk->count_max ? _URC_NO_REASON : _URC_END_OF_STACK;
}

// `endings.rs` unwinds the stack, or stops the thread for good.
__attribute__((noreturn)) static void end_process(const char *name, int status) {
    uintptr_t callers[CALLERS_MAX] = {0};
    struct stack_walk walk = {.frames = callers, .count_max = CALLERS_MAX, .wants_functions = 1};
    _Unwind_Backtrace(note_frame, &walk);
    ASK(name, status, BYTES(IN, callers, sizeof callers));
    for (;;) NEXT(pause)();
}

// `std` lets only one thread of a program exit, and notes the address of its `errno` here.
static uintptr_t *exiting_thread;

// Finds that value in the object with the address `caller`.
static int find_exiting_thread(struct dl_phdr_info *object, size_t size, void *caller) {
    (void)size;
    int has_caller = 0;
    for (int index = 0; index < object->dlpi_phnum; index++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[index];
        uintptr_t offset = (uintptr_t)caller - (object->dlpi_addr + segment->p_vaddr);
        has_caller |= segment->p_type == PT_LOAD && offset < segment->p_memsz;
    }
    for (int index = 0; has_caller && index < object->dlpi_phnum; index++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[index];
        if (segment->p_type != PT_LOAD || !(segment->p_flags & PF_W)) continue;
        uintptr_t start = object->dlpi_addr + segment->p_vaddr;
        uintptr_t *word = (uintptr_t *)((start + sizeof *word - 1) & -sizeof *word);
        for (; (uintptr_t)(word + 1) <= start + segment->p_memsz; word++) {
            if (__atomic_load_n(word, __ATOMIC_RELAXED) != (uintptr_t)&errno) continue;
            __atomic_store_n(&exiting_thread, word, __ATOMIC_RELAXED);
        }
    }
    return has_caller;
}

void exit(int status) {
    if (!quorate_run) NEXT(exit)(status);
    if (!__atomic_load_n(&exiting_thread, __ATOMIC_RELAXED)) {
        dl_iterate_phdr(find_exiting_thread, __builtin_return_address(0));
    }
    uintptr_t *note = __atomic_load_n(&exiting_thread, __ATOMIC_RELAXED), own = (uintptr_t)&errno;
    if (note) __atomic_compare_exchange_n(note, &own, 0, 0, __ATOMIC_RELEASE, __ATOMIC_RELAXED);
    end_process("exit", status);
}

// The child of a fork and a handler of a signal may call `_exit`, and must not look it up then.
static void (*next_exit_at_once)(int);

__attribute__((constructor)) static void look_up_exit(void) {
    next_exit_at_once = NEXT(_exit);
}

void _exit(int status) {
    if (quorate_run) end_process("exit", status);
    for (;;) (next_exit_at_once ? next_exit_at_once : NEXT(_exit))(status);
}

// Here `std` stops a thread that exits at the same moment as one of another run.
int pause(void) {
    if (quorate_run) end_process("pause", 0);
    return NEXT(pause)();
}

void abort(void) {
    // After an overflow of the stack there is no room to go on.
    stack_t stack;
    if (quorate_run && !sigaltstack(NULL, &stack) && !(stack.ss_flags & SS_ONSTACK)) {
        end_process("abort", 0);
    }
    for (;;) NEXT(abort)();
}

static uintptr_t sampled_frames[SAMPLED_FRAMES_MAX];
static sem_t has_sample;

// It allocates nothing, because it may interrupt the allocator.
static void take_sample(int number) {
    int former = errno;
    long guest = quorate_run ? __atomic_load_n(&quorate_run->running_guest, __ATOMIC_RELAXED) : 0;
    if (guest && guest != syscall(SYS_gettid)) {
        syscall(SYS_tgkill, getpid(), guest, number);
    } else {
        struct stack_walk walk = {.frames = sampled_frames, .count_max = SAMPLED_FRAMES_MAX};
        _Unwind_Backtrace(note_frame, &walk);
        sem_post(&has_sample);
    }
    errno = former;
}

void quorate_sample(pthread_t thread, uintptr_t *frames) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&lock);
    memset(sampled_frames, 0, sizeof sampled_frames);
    sem_init(&has_sample, 0, 0);
    struct sigaction action = {.sa_handler = take_sample, .sa_flags = SA_RESTART};
    sigaction(SAMPLE_SIGNAL, &action, NULL);
    struct timespec deadline;
    clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += 1;
    if (!pthread_kill(thread, SAMPLE_SIGNAL) && !sem_timedwait(&has_sample, &deadline)) {
        memcpy(frames, sampled_frames, sizeof sampled_frames);
    }
    pthread_mutex_unlock(&lock);
}
