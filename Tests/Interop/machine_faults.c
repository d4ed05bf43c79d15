// Preloaded into a program, this gives it a wrong clock or a full disk. Neither needs root or affects other processes.
//
//   FAULT_CLOCK  seconds that are added to the wall clock
//   FAULT_DISK   a symbolic link. While it exists, the files whose paths begin with its target are on a disk that fills up
//   FAULT_ROOM   the bytes that the process can still write there
//   FAULT_KILL   if set, the process is killed instead of getting ENOSPC

#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

static long offset;
static _Atomic long room;
static const char *disk;

__attribute__((constructor)) static void read_settings(void) {
    offset = atol(getenv("FAULT_CLOCK") ?: "0");
    room = atol(getenv("FAULT_ROOM") ?: "0");
    disk = getenv("FAULT_DISK");
}

// The clock

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) time->tv_sec += offset;
    return result;
}

int gettimeofday(struct timeval *time, void *zone) {
    int result = syscall(SYS_gettimeofday, time, zone);
    time->tv_sec += offset;
    return result;
}

// The kernel compares deadlines with the true clock.
int sem_timedwait(sem_t *semaphore, const struct timespec *end) {
    return sem_clockwait(semaphore, CLOCK_REALTIME, &(struct timespec){end->tv_sec - offset, end->tv_nsec});
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *end) {
    // A condition can also use the monotonic clock, which counts from the machine's start.
    if (end->tv_sec < 1000000000) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, end);
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &(struct timespec){end->tv_sec - offset, end->tv_nsec});
}

// The disk

// How many of `count` bytes fit into the file; -1 if none does.
static ssize_t fitting(int file, size_t count) {
    char prefix[PATH_MAX], path[PATH_MAX], link[32];
    int before = errno;
    ssize_t length = disk && count ? readlink(disk, prefix, sizeof prefix) : -1;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    int is_affected = length > 0 && readlink(link, path, sizeof path) >= length && memcmp(path, prefix, length) == 0;
    errno = before;
    if (!is_affected) return count;
    long left = (room -= count) + count;
    if (left > 0) return (size_t)left < count ? left : count;
    if (getenv("FAULT_KILL")) raise(SIGKILL);
    errno = ENOSPC;
    return -1;
}

ssize_t write(int file, const void *bytes, size_t count) {
    ssize_t fits = fitting(file, count);
    return fits < 0 ? -1 : syscall(SYS_write, file, bytes, fits);
}

ssize_t pwrite(int file, const void *bytes, size_t count, off_t position) {
    ssize_t fits = fitting(file, count);
    return fits < 0 ? -1 : syscall(SYS_pwrite64, file, bytes, fits, position);
}
