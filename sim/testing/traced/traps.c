/* This library makes the stops of a traced program cheap in a virtual machine.
 *
 * A traced thread traps rdtsc and cpuid (loading.py). When Linux switches between threads that differ in these settings,
 * it writes CR4 and an MSR, and each write leaves the virtual machine. That costs four times as much as the rest of a
 * stop. So the tracer takes the same settings while it gives turns. If it needs one of these instructions meanwhile, as
 * the real clock does, a handler gives the settings up, and the instruction runs again. Python cannot handle that signal.
 *
 * A program that the tracer starts would inherit the trap of rdtsc without the handler: call end_traps before. */
#define _GNU_SOURCE
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifdef __x86_64__
#include <asm/prctl.h>

static volatile sig_atomic_t is_trapping;
static struct sigaction former_handler;

void end_traps(void) {
    if (!is_trapping) return;
    prctl(PR_SET_TSC, PR_TSC_ENABLE);
    syscall(SYS_arch_prctl, ARCH_SET_CPUID, 1);
    sigaction(SIGSEGV, &former_handler, NULL);
    is_trapping = 0;
}

/* A real segmentation fault happens again after this, and then reaches the former handler. */
static void on_trap(int) { end_traps(); }

/* Where the system refuses one of these settings, the traced threads lack it too. */
void begin_traps(void) {
    if (is_trapping) return;
    is_trapping = 1;
    sigaction(SIGSEGV, &(struct sigaction){.sa_handler = on_trap}, &former_handler);
    prctl(PR_SET_TSC, PR_TSC_SIGSEGV);
    syscall(SYS_arch_prctl, ARCH_SET_CPUID, 0);
}
#else /* Arm64 changes its trap of the counter without leaving the virtual machine. */
void end_traps(void) {}
void begin_traps(void) {}
#endif
