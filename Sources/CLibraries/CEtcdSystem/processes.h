// Functions for processes and threads that are missing in Swift's module of the C library.
#include <features.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#ifdef __GLIBC__
// <spawn.h> declares this function only if GNU's extensions are enabled.
int posix_spawn_file_actions_addclosefrom_np(posix_spawn_file_actions_t *actions, int first);

/// Closes all files with this descriptor or a higher one in the new process.
static inline void process_close_files(posix_spawn_file_actions_t *actions, int first) {
    posix_spawn_file_actions_addclosefrom_np(actions, first);
}
#else
static inline void process_close_files(posix_spawn_file_actions_t *actions, int first) {}
#endif

/// Starts a program that the system kills when the calling thread ends, for whatever reason. `posix_spawn` cannot ask for that. The
/// program leads a process group, so that it gets no signals from the terminal. It has no input, and both its outputs are `output`.
/// Returns the process ID, or -1. If the program cannot be executed, the process exits with 127, as in a shell.
static inline pid_t process_start_dependent(const char *path, char *const *arguments, char *const *environment, int output) {
    pid_t parent = getpid(), child = fork();
    if (child != 0) return child;
    // SAFETY: Only system calls follow, so the child needs no lock that another thread of the parent may have held.
    sigset_t none;
    sigemptyset(&none);
    // The parent may have ended before the request.
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent || setpgid(0, 0) != 0) _exit(127);
    if (dup2(output, 1) < 0 || dup2(output, 2) < 0) _exit(127);
    close(0);
    if (open("/dev/null", O_RDONLY) == 0 && sigprocmask(SIG_SETMASK, &none, 0) == 0) execve(path, arguments, environment);
    _exit(127);
}

/// Changes the priority of the calling thread, as the command `nice` does for a process.
static inline void thread_set_nice(int value) { setpriority(PRIO_PROCESS, 0, value); }
