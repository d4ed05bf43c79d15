// Ends a crashed process at once. Swift's runtime would first print the stacks of all threads for many seconds, while the ports stay open.
#include <fcntl.h>
#include <signal.h>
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

// SAFETY: The handler allocates nothing, and the path is set before it is installed.
static inline void crash_handler(int number) {
    if (number == SIGBUS) close(open(*crash_mark_path(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    const char *text = number == SIGBUS ? "SIGBUS: a mapped file cannot be read; the next start checks the database\n"
                                        : "the member has crashed; SWIFT_BACKTRACE=enable=yes prints more\n";
    // Nobody may be reading the output.
    signal(SIGALRM, SIG_DFL);
    alarm(1);
    if (write(STDERR_FILENO, text, strlen(text)) > 0) {
#ifdef __GLIBC__
        void *frames[64];
        backtrace_symbols_fd(frames, backtrace(frames, 64), STDERR_FILENO);
#endif
    }
    raise(number);
}

/// To be called once, before other threads exist. SIGBUS creates the file `mark_path`, and is handled even if `keeps_others` is set.
static inline void crash_install(const char *mark_path, int keeps_others) {
    *crash_mark_path() = strdup(mark_path);
#ifdef __GLIBC__
    // The first call loads a library.
    void *frame;
    backtrace(&frame, 1);
#endif
    const int numbers[] = {SIGBUS, SIGSEGV, SIGILL, SIGTRAP, SIGFPE, SIGABRT};
    struct sigaction action = {.sa_handler = crash_handler, .sa_flags = SA_RESETHAND | SA_NODEFER | SA_ONSTACK};
    for (size_t i = 0; i < (keeps_others ? 1 : sizeof numbers / sizeof *numbers); i++) sigaction(numbers[i], &action, 0);
}
