// Loaded into a node with LD_PRELOAD. Files in the folder $FAULTS switch its faults on and off.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int is_on(const char *fault) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("FAULTS"), fault);
    return access(path, F_OK) == 0;
}

static int fail(int error) {
    errno = error;
    return -1;
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    if (is_on("failed-write")) return fail(EIO);
    if (is_on("short-write")) {
        if (random() % 4 == 0) return fail(EINTR);
        length -= length / 4;
    }
    ssize_t (*real)(int, const void *, size_t, off64_t) = dlsym(RTLD_NEXT, "pwrite64");
    return real(file, bytes, length, offset);
}

// A node reads cached bytes with the system call preadv2, which no library can replace. So this machine has a file
// system without that call, and all reads go through pread64.
__attribute__((constructor)) static void refuse_reads_from_cache(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_preadv2, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EOPNOTSUPP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {.len = sizeof rules / sizeof rules[0], .filter = rules};

    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0) {
        perror("cannot filter system calls");
        abort();
    }
}

ssize_t pread64(int file, void *bytes, size_t length, off64_t offset) {
    if (is_on("slow-reads")) usleep(5000);
    if (is_on("failed-reads")) return fail(EIO);
    ssize_t (*real)(int, void *, size_t, off64_t) = dlsym(RTLD_NEXT, "pread64");
    ssize_t result = real(file, bytes, length, offset);
    // Only the sectors with this text hang.
    while (result > 0 && is_on("hung-sector") && memmem(bytes, result, "hangs", 5)) usleep(10000);
    return result;
}

int fdatasync(int file) {
    if (is_on("failed-sync")) return fail(EIO);
    while (is_on("hung-disk")) usleep(10000);
    if (is_on("slow-disk")) usleep(300000);
    if (is_on("slower-disk")) usleep(600000);
    return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(file);
}

int fsync(int file) {
    while (is_on("hung-disk")) usleep(10000);
    return ((int (*)(int))dlsym(RTLD_NEXT, "fsync"))(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    if (clock == CLOCK_REALTIME && is_on("clock-ahead")) time->tv_sec += 3600;
    if (clock == CLOCK_REALTIME && time->tv_nsec / 10000000 % 2 && is_on("clock-strobe")) time->tv_sec -= 3600;
    return result;
}
