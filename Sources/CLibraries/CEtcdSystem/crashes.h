// Prints the stack of a crashed thread, and ends the process at once. Swift's runtime prints nothing without its toolchain. With it, it
// would print the stacks of all threads for many seconds, while the ports stay open.
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#ifdef __GLIBC__
#include <execinfo.h>
#endif

// Swift emits the variables of a header only if they are within a function.
static inline const char **crash_mark_path(void) {
    static const char *path;
    return &path;
}

static inline void crash_end(int number) {
    signal(number, SIG_DFL);
    raise(number);
    // The first process of a container gets no signal whose action is the default one. A shell reports a signal as this exit code.
    _exit(128 + number);
}

// SAFETY: The handler allocates nothing, and the path is set before it is installed.
static inline void crash_handler(int number) {
    const char *text = "the program has crashed; Troubleshooting.md, \"Crashes\", shows how to read its stack:\n";
    if (number == SIGBUS && *crash_mark_path()) {
        close(open(*crash_mark_path(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
        text = "SIGBUS: a mapped file cannot be read; the next start checks the database\n";
    }
    // Nobody may be reading the output.
    struct sigaction timeout = {.sa_handler = crash_end, .sa_flags = SA_NODEFER | SA_ONSTACK};
    sigaction(SIGALRM, &timeout, 0);
    alarm(1);
    if (write(STDERR_FILENO, text, strlen(text)) > 0) {
#ifdef __GLIBC__
        void *frames[64];
        backtrace_symbols_fd(frames, backtrace(frames, 64), STDERR_FILENO);
#endif
    }
    crash_end(number);
}

static inline void crash_handle(int number) {
    struct sigaction action = {.sa_handler = crash_handler, .sa_flags = SA_RESETHAND | SA_NODEFER | SA_ONSTACK};
    sigaction(number, &action, 0);
}

/// If SWIFT_BACKTRACE is set, Swift's runtime keeps the handlers that it has been able to install.
static inline void crash_install(void) {
#ifdef __GLIBC__
    // The first call loads a library.
    void *frame;
    backtrace(&frame, 1);
#endif
    const int numbers[] = {SIGBUS, SIGSEGV, SIGILL, SIGTRAP, SIGFPE, SIGABRT};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        struct sigaction present;
        sigaction(numbers[i], 0, &present);
        if (present.sa_handler == SIG_DFL || !getenv("SWIFT_BACKTRACE")) crash_handle(numbers[i]);
    }
}

/// Lets SIGBUS create the file `path`. To be called once, after `crash_install` and before other threads exist.
static inline void crash_mark_read_failures(const char *path) {
    *crash_mark_path() = strdup(path);
    crash_handle(SIGBUS);
}
