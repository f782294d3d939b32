/* A layer between a program and the C library, loaded with LD_PRELOAD: it records all changes of
 * files in one folder, and makes selected calls fail. For tests only; `recording.rs` reads its
 * records, `shim.rs` compiles and loads it.
 *
 * QUORATE_DISK_FOLDER   the folder, as an absolute path without links
 * QUORATE_DISK_JOURNAL  the file for the records, outside that folder; if not set: no records
 * QUORATE_DISK_FAIL     "call part first count errno": of the calls of this kind ("create", "write",
 *                       "sync", ...) on paths that contain this part, those from the first-th on
 *                       fail, as many as count says. With "thread" new threads fail while
 *                       first others run.
 *
 * A change and its record are made under one lock, so the journal has the order of the disk. A sync
 * runs without the lock between two records: it need not cover data that is written meanwhile.
 * Everything that the program writes to its standard output is recorded as a note.
 *
 * Not recorded: files written through mapped memory or from inside the C library (`fwrite`), and
 * system calls made without the library. The test compares the end of the journal with the folder,
 * so it detects a program that uses any of these.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#define PATH_SIZE 4096
/* The function of the C library that ours replaces. */
#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
/* Makes a call, unless it must fail, and continues with `after` if it succeeded. */
#define CHANGE(kind, path, call, after)                                                            \
    do {                                                                                           \
        pthread_mutex_lock(&lock);                                                                 \
        long result = fails(kind, path) ? -1 : (long)(call);                                       \
        int error = errno;                                                                         \
        if (result >= 0) {                                                                         \
            after;                                                                                 \
        }                                                                                          \
        pthread_mutex_unlock(&lock);                                                               \
        errno = error;                                                                             \
        return result;                                                                             \
    } while (0)

enum kind {
    CREATE = 1,
    FOLDER,
    LINK,
    RENAME,
    REMOVE,
    WRITE,
    RESIZE,
    EXTEND,
    SYNC,
    SYNCED,
    UNSYNCED,
    NOTE,
    FAILED
};

/* Followed by the path and the data. Both are bytes; of a rename and a link the data is the new
 * path. */
struct head {
    uint32_t kind;
    uint32_t path_size;
    uint64_t inode;
    uint64_t number; /* an offset, a size, or which sync it is */
    uint64_t data_size;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static const char *folder;
static int journal = -1;
static uint64_t syncs;
static long threads;
static struct {
    char kind[16];
    char part[256];
    long first, count;
    int error;
} failure;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("QUORATE_DISK_JOURNAL");
    const char *plan = getenv("QUORATE_DISK_FAIL");
    if (path) {
        journal = REAL(open)(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    }
    if (plan && sscanf(plan, "%15s %255s %ld %ld %d", failure.kind, failure.part, &failure.first,
                       &failure.count, &failure.error) != 5) {
        abort();
    }
    folder = getenv("QUORATE_DISK_FOLDER");
}

static int is_ours(const char *path) {
    size_t size = folder ? strlen(folder) : 0;
    return size && !strncmp(path, folder, size) && (path[size] == '/' || !path[size]);
}

/* Gets the path of an open file; returns whether it is in the folder. */
static int path_of(int file, char *path) {
    char link[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t size = readlink(link, path, PATH_SIZE - 1);
    path[size > 0 ? size : 0] = 0;
    return is_ours(path);
}

/* Gets the absolute path of one relative to an open folder; returns whether it is in the folder. */
static int resolve(int at, const char *name, char *path) {
    if (name[0] == '/') {
        snprintf(path, PATH_SIZE, "%s", name);
        return is_ours(path);
    }
    char start[PATH_SIZE];
    if (at == AT_FDCWD) {
        if (!getcwd(start, sizeof start)) return 0;
    } else {
        path_of(at, start);
    }
    return snprintf(path, PATH_SIZE, "%s/%s", start, name) < PATH_SIZE && is_ours(path);
}

static uint64_t inode_of(int file) {
    struct stat found;
    return fstat(file, &found) ? 0 : found.st_ino;
}

static uint64_t inode_at(const char *path) {
    struct stat found;
    return lstat(path, &found) ? 0 : found.st_ino;
}

/* Writes one record. Called with the lock. An incomplete journal would be worse than none. */
static void note(enum kind kind, uint64_t inode, uint64_t number, const char *path,
                 const void *data, size_t size) {
    if (journal < 0) return;
    struct head head = {kind, strlen(path), inode, number, size};
    struct iovec parts[] = {
        {&head, sizeof head}, {(void *)path, head.path_size}, {(void *)data, size}};
    ssize_t whole = sizeof head + head.path_size + size;
    if (REAL(writev)(journal, parts, 3) != whole) abort();
}

/* Returns whether a call must fail; if so, `errno` is set. Called with the lock. */
static int fails(const char *kind, const char *path) {
    if (strcmp(kind, failure.kind) || !strstr(path, failure.part)) return 0;
    failure.first--;
    if (failure.first > 0 || failure.first <= -failure.count) return 0;
    note(FAILED, 0, 0, path, kind, strlen(kind));
    errno = failure.error;
    return 1;
}

static int open_file(int at, const char *name, int flags, mode_t mode) {
    char path[PATH_SIZE];
    int changes = flags & (O_CREAT | O_TRUNC);
    if (!resolve(at, name, path)) return REAL(openat)(at, name, flags, mode);
    int is_new = (flags & O_CREAT) && access(path, F_OK);
    CHANGE(is_new ? "create" : "open", path, REAL(openat)(at, name, flags, mode), {
        if (is_new) {
            note(CREATE, inode_of(result), 0, path, "", 0);
        } else if (changes & O_TRUNC) {
            note(RESIZE, inode_of(result), 0, path, "", 0);
        }
    });
}

#define OPEN(flags)                                                                                \
    va_list rest;                                                                                  \
    va_start(rest, flags);                                                                         \
    mode_t mode = flags & (O_CREAT | __O_TMPFILE) ? va_arg(rest, mode_t) : 0;                      \
    va_end(rest)

int open(const char *name, int flags, ...) {
    OPEN(flags);
    return open_file(AT_FDCWD, name, flags, mode);
}
int open64(const char *name, int flags, ...) {
    OPEN(flags);
    return open_file(AT_FDCWD, name, flags, mode);
}
int openat(int at, const char *name, int flags, ...) {
    OPEN(flags);
    return open_file(at, name, flags, mode);
}
int openat64(int at, const char *name, int flags, ...) {
    OPEN(flags);
    return open_file(at, name, flags, mode);
}
int creat(const char *name, mode_t mode) {
    return open_file(AT_FDCWD, name, O_CREAT | O_WRONLY | O_TRUNC, mode);
}

ssize_t write(int file, const void *data, size_t size) {
    char path[PATH_SIZE];
    if (file == STDOUT_FILENO) {
        CHANGE("tell", "", (note(NOTE, 0, 0, "", data, size), REAL(write)(file, data, size)), {});
    }
    if (!path_of(file, path)) return REAL(write)(file, data, size);
    CHANGE("write", path, REAL(write)(file, data, size), {
        /* For a file opened for appending, only the position after the write is known. */
        uint64_t end = lseek(file, 0, SEEK_CUR);
        note(WRITE, inode_of(file), end - result, path, data, result);
    });
}
ssize_t pwrite(int file, const void *data, size_t size, off_t offset) {
    char path[PATH_SIZE];
    if (!path_of(file, path)) return REAL(pwrite)(file, data, size, offset);
    CHANGE("write", path, REAL(pwrite)(file, data, size, offset),
           note(WRITE, inode_of(file), offset, path, data, result));
}
ssize_t pwrite64(int file, const void *data, size_t size, off64_t offset) {
    return pwrite(file, data, size, offset);
}
/* A call may write fewer bytes than requested, so the first part is enough. */
ssize_t writev(int file, const struct iovec *parts, int count) {
    char path[PATH_SIZE];
    if (count == 0 || (file != STDOUT_FILENO && !path_of(file, path))) {
        return REAL(writev)(file, parts, count);
    }
    return write(file, parts[0].iov_base, parts[0].iov_len);
}

int ftruncate(int file, off_t size) {
    char path[PATH_SIZE];
    if (!path_of(file, path)) return REAL(ftruncate)(file, size);
    CHANGE("truncate", path, REAL(ftruncate)(file, size),
           note(RESIZE, inode_of(file), size, path, "", 0));
}
int ftruncate64(int file, off64_t size) { return ftruncate(file, size); }

int fallocate(int file, int mode, off_t offset, off_t size) {
    char path[PATH_SIZE];
    struct stat status;
    /* A file without a name leaves nothing on the disk. */
    if (!fstat(file, &status) && !status.st_nlink) return REAL(fallocate)(file, mode, offset, size);
    if (!path_of(file, path)) return REAL(fallocate)(file, mode, offset, size);
    CHANGE("allocate", path, REAL(fallocate)(file, mode, offset, size), {
        /* The other modes, as used here, change no byte below the end of the file. */
        if (mode == 0) note(EXTEND, inode_of(file), offset + size, path, "", 0);
    });
}
int fallocate64(int file, int mode, off64_t offset, off64_t size) {
    return fallocate(file, mode, offset, size);
}

static int sync_file(int file, int (*sync)(int)) {
    char path[PATH_SIZE];
    if (!path_of(file, path)) return sync(file);
    pthread_mutex_lock(&lock);
    uint64_t number = ++syncs, inode = inode_of(file);
    int is_failed = fails("sync", path), error = errno;
    note(SYNC, inode, number, path, "", 0);
    pthread_mutex_unlock(&lock);
    /* A disk fails with a delay, during which the program continues to write. */
    int result = is_failed ? usleep(100000), -1 : sync(file);
    if (!is_failed) error = errno;
    pthread_mutex_lock(&lock);
    note(result ? UNSYNCED : SYNCED, inode, number, path, "", 0);
    pthread_mutex_unlock(&lock);
    errno = error;
    return result;
}
int fsync(int file) { return sync_file(file, REAL(fsync)); }
int fdatasync(int file) { return sync_file(file, REAL(fdatasync)); }

int renameat(int from_at, const char *from, int to_at, const char *to) {
    char path[PATH_SIZE], new_path[PATH_SIZE];
    if (!resolve(from_at, from, path) | !resolve(to_at, to, new_path)) {
        return REAL(renameat)(from_at, from, to_at, to);
    }
    CHANGE("rename", path, REAL(renameat)(from_at, from, to_at, to),
           note(RENAME, 0, 0, path, new_path, strlen(new_path)));
}
int rename(const char *from, const char *to) { return renameat(AT_FDCWD, from, AT_FDCWD, to); }

int linkat(int from_at, const char *from, int to_at, const char *to, int flags) {
    char path[PATH_SIZE], new_path[PATH_SIZE];
    if (!resolve(from_at, from, path) | !resolve(to_at, to, new_path)) {
        return REAL(linkat)(from_at, from, to_at, to, flags);
    }
    CHANGE("link", path, REAL(linkat)(from_at, from, to_at, to, flags),
           note(LINK, 0, 0, path, new_path, strlen(new_path)));
}
int link(const char *from, const char *to) { return linkat(AT_FDCWD, from, AT_FDCWD, to, 0); }

int unlinkat(int at, const char *name, int flags) {
    char path[PATH_SIZE];
    if (!resolve(at, name, path)) return REAL(unlinkat)(at, name, flags);
    CHANGE("remove", path, REAL(unlinkat)(at, name, flags), note(REMOVE, 0, 0, path, "", 0));
}
int unlink(const char *name) { return unlinkat(AT_FDCWD, name, 0); }
int rmdir(const char *name) { return unlinkat(AT_FDCWD, name, AT_REMOVEDIR); }

int mkdirat(int at, const char *name, mode_t mode) {
    char path[PATH_SIZE];
    if (!resolve(at, name, path)) return REAL(mkdirat)(at, name, mode);
    CHANGE("folder", path, REAL(mkdirat)(at, name, mode),
           note(FOLDER, inode_at(path), 0, path, "", 0));
}
int mkdir(const char *name, mode_t mode) { return mkdirat(AT_FDCWD, name, mode); }

/* The function of a new thread, with its argument. */
struct task {
    void *(*run)(void *);
    void *argument;
};

static void *run_and_count(void *argument) {
    struct task task = *(struct task *)argument;
    free(argument);
    void *result = task.run(task.argument);
    pthread_mutex_lock(&lock);
    threads--;
    pthread_mutex_unlock(&lock);
    return result;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *),
                   void *argument) {
    struct task *task = malloc(sizeof *task);
    if (!task) return EAGAIN;
    *task = (struct task){run, argument};
    pthread_mutex_lock(&lock);
    int error = !strcmp(failure.kind, "thread") && threads >= failure.first ? failure.error : 0;
    if (!error) error = REAL(pthread_create)(thread, attributes, run_and_count, task);
    if (!error) threads++;
    pthread_mutex_unlock(&lock);
    if (error) free(task);
    return error;
}
