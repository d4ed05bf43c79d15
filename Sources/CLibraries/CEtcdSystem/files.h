// Functions for files that are missing in Swift's module of the C library.
#include <fcntl.h>
#include <stdint.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

/// Whether the path is the root of a mount. Always 0 before Linux 5.8.
static inline int file_is_mount_root(const char *path) {
    // SAFETY: On all architectures, `struct statx` has 256 bytes, with its attributes in the second 64-bit word. <sys/stat.h> declares
    // it only if GNU's extensions are enabled.
    uint64_t status[32] = {0};
    const uint64_t mount_root = 0x2000;
    return syscall(SYS_statx, AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, 0, status) == 0 && (status[1] & mount_root) != 0;
}

/// The number that identifies the kind of a path's file system; 0 if the path cannot be examined.
static inline uint32_t file_system_type(const char *path) {
    struct statfs status;
    return statfs(path, &status) == 0 ? (uint32_t)status.f_type : 0;
}

/// Reserves the first `size` bytes of a file. Returns 0, or -1 with `errno`. Where the file system cannot do that, `posix_fallocate`
/// would not fail, but write to each block, which takes half a minute for a segment of the log on a remote file system.
static inline int file_allocate(int descriptor, int64_t size) { return (int)syscall(SYS_fallocate, descriptor, 0, (int64_t)0, size); }
