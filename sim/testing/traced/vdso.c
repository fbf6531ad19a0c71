/* This library replaces the kernel's vDSO, so that a program reads the simulated clock without a stop.
 * libc and Go both find it through AT_SYSINFO_EHDR, even in a static binary, which preloading would not reach.
 * building.py defines CLOCK_ADDRESS, and the module in processors/ defines SYSTEM_CALL and EXPORTED. */
#include <sys/syscall.h>
#include <time.h>

#define SECOND 1'000'000'000L
#define READ_NS 1'000 /* This and the next are the same as in memory.py. */
#define PROCESSOR_READ_NS 100'000

struct clock { long now_ns, wall_offset_ns, reads_left, processor_ns; };
#define CLOCK ((volatile struct clock *)CLOCK_ADDRESS)

static long read_clock(int is_wall) {
    long number = SYS_sched_yield;
    if (--CLOCK->reads_left < 0) SYSTEM_CALL(number); /* A thread that keeps reading the clock lets others run. */
    CLOCK->now_ns += READ_NS;
    return CLOCK->now_ns + (is_wall ? CLOCK->wall_offset_ns : 0);
}

int EXPORTED(clock_gettime)(int clock, long result[2]) {
    long ns = read_clock(clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE || clock == CLOCK_TAI);
    if (clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID || clock < 0)
        ns = CLOCK->processor_ns += PROCESSOR_READ_NS;
    result[0] = ns / SECOND;
    result[1] = ns % SECOND;
    return 0;
}

int EXPORTED(gettimeofday)(long result[2], int zone[2]) {
    long ns = read_clock(1);
    if (result) {
        result[0] = ns / SECOND;
        result[1] = ns % SECOND / 1000;
    }
    if (zone) zone[0] = zone[1] = 0;
    return 0;
}

long EXPORTED(time)(long *result) {
    long seconds = read_clock(1) / SECOND;
    if (result) *result = seconds;
    return seconds;
}
