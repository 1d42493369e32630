// A preloaded library that moves the wall clock and stalls the disk of every process that shares one state file.
// shared_machine.py builds it and writes that file. It works on minikafka, the JVM and librdkafka alike.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <threads.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

// The function that this library hides.
#define NEXT(name)                                \
    ({                                            \
        static typeof(&name) next;                \
        if (!next) next = dlsym(RTLD_NEXT, #name); \
        next;                                     \
    })

// The same layout as in shared_machine.py.
struct state {
    volatile int64_t wall_offset_seconds;
    volatile int64_t slept_seconds;
    volatile int64_t is_stalled;
    volatile int64_t slow_percent;
    volatile int64_t max_delay_ms;
    volatile int64_t bytes_per_s;
    char stalled_path[PATH_MAX];
};

// Other libraries may call this one before its constructor has run.
static struct state undisturbed;
static struct state *state = &undisturbed;

// The clocks

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = NEXT(clock_gettime)(clock, now);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) now->tv_sec += state->wall_offset_seconds;
    if (clock == CLOCK_BOOTTIME) now->tv_sec += state->slept_seconds;
    return result;
}

int gettimeofday(struct timeval *now, void *zone) {
    int result = NEXT(gettimeofday)(now, zone);
    now->tv_sec += state->wall_offset_seconds;
    return result;
}

int timespec_get(struct timespec *now, int base) {
    return clock_gettime(CLOCK_REALTIME, now) ? 0 : base;
}

time_t time(time_t *copy) {
    time_t now = NEXT(time)(NULL) + state->wall_offset_seconds;
    if (copy) *copy = now;
    return now;
}

// The kernel's wall clock has not moved, so deadlines are moved back. A condition variable does not tell its
// clock, but no machine has been up for ten years.
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    const time_t ten_years = 10L * 365 * 86400;
    if (deadline->tv_sec < ten_years) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);

    struct timespec real = {deadline->tv_sec - state->wall_offset_seconds, deadline->tv_nsec};
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &real);
}

int cnd_timedwait(cnd_t *condition, mtx_t *mutex, const struct timespec *deadline) {
    struct timespec real = {deadline->tv_sec - state->wall_offset_seconds, deadline->tv_nsec};
    return NEXT(cnd_timedwait)(condition, mutex, &real);
}

// Python's timeouts use this, unless it was built with sem_clockwait.
int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    struct timespec real = {deadline->tv_sec - state->wall_offset_seconds, deadline->tv_nsec};
    return NEXT(sem_timedwait)(semaphore, &real);
}

// The disk. Reads go on, as they do from the page cache.

static int is_affected(const char *path) {
    size_t length = strlen(state->stalled_path);
    return !strncmp(path, state->stalled_path, length) && (path[length] == '/' || !path[length]);
}

enum { INTERVAL_MS = 10 };
static const struct timespec interval = {0, INTERVAL_MS * 1000 * 1000};

static void await_path(const char *path) {
    while (state->is_stalled && is_affected(path)) nanosleep(&interval, NULL);
}

static void maybe_delay(const char *path) {
    uint32_t random[2];
    if (!is_affected(path) || !strstr(path, "/broker-") || getrandom(random, sizeof random, 0) < 0) return;
    if (random[0] % 100 >= state->slow_percent) return;

    for (int64_t left_ms = random[1] % state->max_delay_ms; left_ms > 0 && state->slow_percent; left_ms -= INTERVAL_MS)
        nanosleep(&interval, NULL);
}

static void await_file(int file) {
    if (!state->is_stalled && !state->slow_percent) return;

    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) <= 0) return;
    await_path(path);
    maybe_delay(path);
}

// Takes the time for which a write keeps the disk busy. The threads of a process share the disk.
static void take_turn(int file, long written) {
    static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;
    int64_t bytes_per_s = state->bytes_per_s;
    if (!bytes_per_s || written <= 0) return;

    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) <= 0 || !is_affected(path)) return;
    pthread_mutex_lock(&disk);
    usleep(written * 1000000 / bytes_per_s);
    pthread_mutex_unlock(&disk);
}

#define STALLED(type, name, parameters, arguments, wait) \
    type name parameters {                               \
        wait;                                            \
        return NEXT(name) arguments;                     \
    }

STALLED(ssize_t, write, (int file, const void *bytes, size_t size), (file, bytes, size), await_file(file))
STALLED(ssize_t, writev, (int file, const struct iovec *parts, int count), (file, parts, count), await_file(file))
STALLED(ssize_t, pwrite64, (int file, const void *bytes, size_t size, off64_t at), (file, bytes, size, at),
        (await_file(file), take_turn(file, size)))
STALLED(int, ftruncate64, (int file, off64_t size), (file, size), await_file(file))
STALLED(int, fsync, (int file), (file), await_file(file))
STALLED(int, fdatasync, (int file), (file), await_file(file))
STALLED(int, mkdir, (const char *path, mode_t mode), (path, mode), await_path(path))
STALLED(int, rename, (const char *from, const char *to), (from, to), await_path(to))
STALLED(int, unlink, (const char *path), (path), await_path(path))
STALLED(int, unlinkat, (int directory, const char *path, int flags), (directory, path, flags), await_path(path))

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int has_mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
    mode_t mode = has_mode ? va_arg(rest, mode_t) : 0;
    va_end(rest);

    if (flags & O_CREAT) await_path(path);
    return NEXT(open64)(path, flags, mode);
}

static void await_entry(int directory, const char *name) {
    if (!state->is_stalled) return;

    char link[32], path[2 * PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", directory);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    if (length <= 0) return;
    snprintf(path + length, PATH_MAX, "/%s", name);
    await_path(path);
}

// minikafka bypasses libc for pwritev, and for the calls that name a file relative to its directory. The kernel turns
// those into a signal. This handler then repeats the call with PASS as its unused sixth argument.
enum { PASS = 0x6d6b6661 };

static void on_system_call(int number, siginfo_t *info, void *context) {
    (void)number;
    mcontext_t *registers = &((ucontext_t *)context)->uc_mcontext;
#if defined(__x86_64__)
    greg_t *all = registers->gregs, *result = &all[REG_RAX];
    long arguments[] = {all[REG_RDI], all[REG_RSI], all[REG_RDX], all[REG_R10], all[REG_R8]};
#elif defined(__aarch64__)
    unsigned long long *all = registers->regs, *result = &all[0];
    long arguments[] = {all[0], all[1], all[2], all[3], all[4]};
#else
#error "name the registers that hold the arguments of a system call on this architecture"
#endif
    int interrupted_errno = errno;
    if (info->si_syscall == SYS_pwritev)
        await_file(arguments[0]);
    else
        await_entry(arguments[0], (const char *)arguments[1]);
    long returned =
        syscall(info->si_syscall, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], (long)PASS);
    *result = returned < 0 ? -errno : returned;
    if (info->si_syscall == SYS_pwritev) take_turn(arguments[0], returned);
    errno = interrupted_errno;
}

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define SKIP_IF(test, value, if_true, if_false) BPF_JUMP(BPF_JMP | test | BPF_K, value, if_true, if_false)

static int trap_system_calls(void) {
    struct sock_filter rules[] = {
        LOAD(args[5]),
        SKIP_IF(BPF_JEQ, PASS, 12, 0),
        LOAD(nr),
        SKIP_IF(BPF_JEQ, SYS_pwritev, 9, 0),
        SKIP_IF(BPF_JEQ, SYS_mkdirat, 6, 0),
        SKIP_IF(BPF_JEQ, SYS_renameat, 5, 0),
        SKIP_IF(BPF_JEQ, SYS_renameat2, 4, 0),
        SKIP_IF(BPF_JEQ, SYS_unlinkat, 3, 0),
        SKIP_IF(BPF_JEQ, SYS_openat, 0, 5),
        LOAD(args[2]),
        SKIP_IF(BPF_JSET, O_CREAT, 0, 3),
        LOAD(args[0]),
        SKIP_IF(BPF_JEQ, (uint32_t)AT_FDCWD, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    struct sigaction action = {.sa_sigaction = on_system_call, .sa_flags = SA_SIGINFO};
    return sigaction(SIGSYS, &action, NULL) || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) ||
           prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter);
}

__attribute__((constructor)) static void start(void) {
    int file = open(STATE_FILE, O_RDONLY);
    void *shared = mmap(NULL, sizeof *state, PROT_READ, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED || trap_system_calls()) {
        perror("shared_machine.c cannot map " STATE_FILE " or intercept system calls");
        _exit(1);
    }
    close(file);
    state = shared;
}
