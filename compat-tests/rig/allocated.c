/* Preloaded into a process on glibc, writes the number of bytes that it has allocated to $ALLOCATED_FILE every 100 ms. Unlike resident
   memory, that number does not depend on what the allocator keeps for later. */
#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void *report(void *path) {
    int file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    for (;;) {
        struct mallinfo2 heap = mallinfo2();
        char line[32];
        if (pwrite(file, line, snprintf(line, sizeof line, "%20zu\n", heap.uordblks + heap.hblkhd), 0) < 0) return NULL;
        usleep(100000);
    }
}

__attribute__((constructor)) static void start(void) {
    char *path = getenv("ALLOCATED_FILE");
    sigset_t all, before;
    pthread_t thread;
    /* Signals are for the threads of the program. */
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    if (path) pthread_create(&thread, NULL, report, path);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}
