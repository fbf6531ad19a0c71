/* Each mode uses one mechanism that differs on Arm64, and prints its name and what it has seen. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <unistd.h>

static int pipe_ends[2];

static void write_to_pipe(int) { write(pipe_ends[1], "x", 1); }

/* After the signal, the kernel must repeat the read with its own descriptor. */
static void restart(void) {
    char byte = '?';
    pipe(pipe_ends);
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = write_to_pipe, .sa_flags = SA_RESTART}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = 100000}, NULL);
    read(pipe_ends[0], &byte, 1);
    printf("restart: read %c\n", byte);
}

static void addresses(void) {
    printf("addresses: %p %p\n", mmap(NULL, 1, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), malloc(1 << 20));
}

static void counter(void) {
    long before, after, frequency;
    __asm__ volatile("mrs %0, cntvct_el0; mrs %1, cntfrq_el0" : "=r"(before), "=r"(frequency));
    usleep(300000);
    __asm__ volatile("mrs %0, cntvct_el0" : "=r"(after));
    printf("counter: slept %ld ms from %ld\n", (after - before) * 1000 / frequency, before);
}

/* In single steps the store never succeeds, so this work looks like an endless loop. */
static void exclusive(void) {
    long sum = 0;
    for (long round = 0; round < 100000000; round++)
        __asm__ volatile("1: ldaxr x9, %0; cmp x9, %1; b.ne 2f; stlxr w9, %2, %0; cbnz w9, 1b; 2:"
                         : "+Q"(sum) : "r"(round), "r"(round + 1) : "x9", "cc");
    printf("exclusive: counted %ld\n", sum);
}

int main(int, char **words) {
    if (!strcmp(words[1], "restart")) restart();
    if (!strcmp(words[1], "addresses")) addresses();
    if (!strcmp(words[1], "counter")) counter();
    if (!strcmp(words[1], "exclusive")) exclusive();
}
