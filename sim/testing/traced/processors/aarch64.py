"""The processor Arm64. The class `Processor` of this package explains the public names.

Arm64 lacks the oldest system calls, such as `open`, `poll` and `fork`, so the tracer must inject only their
successors into a program: `openat`, `ppoll` and `clone`.
"""

import ctypes
import struct
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from odradek.sim.testing.traced.processors import Registers

NAME = "Arm64"
AUDIT_ARCHITECTURE = 0xC00000B7
C_DEFINITIONS: tuple[str, ...] = (
    '-DSYSTEM_CALL(number)=__asm__ volatile("mov x8, %0; svc 0" : : "r"(number) : "x0", "x8", "memory")',
    "-DEXPORTED(name)=__kernel_##name",
)
VDSO_VERSION = "LINUX_2.6.39"

REGISTER_COUNT = 34
"""x0 to x30, the stack pointer, the instruction pointer and the flags."""
RESULT = 0
CALL_NUMBER = 8
STACK_POINTER = 31
INSTRUCTION_POINTER = 32
ARGUMENTS: tuple[int, ...] = (0, 1, 2, 3, 4, 5)
CLONE_CHILD_ID = ARGUMENTS[4]
RESTART_USES_LAST_CALL = True
"""The result of a call overwrites its first argument in x0, so the kernel keeps a copy of that argument."""

STAT_LINKS_FORMAT = "I"
STAT_LINKS_OFFSET = 20
STAT_MODE_OFFSET = 16
STAT_OWNER_OFFSET = 24

SYSTEM_CALL = struct.pack("<I", 0xD4000001)
PAUSES = tuple(struct.pack("<I", code) for code in (0xD503203F, 0xD503205F, 0xD5033FDF))
"""`yield`, `wfe` and `isb`."""
HIDE_RANDOMNESS: tuple[str, tuple[int, ...]] = ("prctl", (60, 0b1111, 0, 0, 0))
"""PR_PAC_SET_ENABLED_KEYS disables the four random keys with which the processor signs pointers."""
HIDDEN_CAPABILITIES = {26: 1 << 16}
"""AT_HWCAP2 does not announce the register `rndr`, so libraries take their randomness from the kernel."""

_libc: Final = ctypes.PyDLL(None)
_PTRACE_GETREGSET: Final = 0x4204
_PTRACE_SETREGSET: Final = 0x4205
_GENERAL_SET: Final = 1
_VECTOR_SET: Final = 2
_CALL_NUMBER_SET: Final = 0x404
"""The kernel names these sets of registers NT_PRSTATUS, NT_PRFPREG and NT_ARM_SYSTEM_CALL."""
_VECTOR_REGISTERS_BYTES: Final = 528
_IoVector = ctypes.c_size_t * 2

_READ_FREQUENCY: Final = 0xD53BE000
_READ_COUNTER: Final = (0xD53BE040, 0xD53BE0C0)
"""The instruction `mrs` for `cntfrq_el0`, and for `cntvct_el0` and `cntvctss_el0`, without its target register."""
_TARGET_BITS: Final = 0b11111
_ZERO_REGISTER: Final = 31
_COUNTER_HZ: Final = 1_000_000_000
_EXCLUSIVE_STORES: Final = {0x3FE00000: 0x08000000, 0xBFE00000: 0x88200000}
"""The masks and the values that identify `stxr` and `stlxr` of each size, and `stxp` and `stlxp`."""


def _transfer(
    request: int, tid: int, register_set: int, buffer: Registers | ctypes.Array[ctypes.c_char] | ctypes.c_int
) -> None:
    _libc.ptrace(request, tid, register_set, _IoVector(ctypes.addressof(buffer), ctypes.sizeof(buffer)))


def load_registers(tid: int, registers: Registers) -> None:
    _transfer(_PTRACE_GETREGSET, tid, _GENERAL_SET, registers)


def store_registers(tid: int, registers: Registers) -> None:
    _transfer(_PTRACE_SETREGSET, tid, _GENERAL_SET, registers)


def vector_registers(tid: int) -> bytes:
    registers = ctypes.create_string_buffer(_VECTOR_REGISTERS_BYTES)
    _transfer(_PTRACE_GETREGSET, tid, _VECTOR_SET, registers)
    return registers.raw


def general_registers(registers: Registers) -> tuple[int, ...]:
    return tuple(registers[: INSTRUCTION_POINTER + 1])


def argument_reader(formats: Sequence[str]) -> Callable[[Registers], tuple[int, ...]]:
    return struct.Struct("<" + "".join({"i": "i4x", "q": "q"}[form] for form in formats)).unpack_from


def replace_call(tid: int, registers: Registers, number: int) -> None:
    """Change the number of the system call through its own register set. The kernel has read the number from x8
    already, and the program expects that register to keep its value."""
    if number != registers[CALL_NUMBER]:
        _transfer(_PTRACE_SETREGSET, tid, _CALL_NUMBER_SET, ctypes.c_int(number))


def rewind_to_call(registers: Registers, number: int) -> None:
    registers[CALL_NUMBER] = number
    registers[INSTRUCTION_POINTER] -= len(SYSTEM_CALL)


def emulate_cycle_counter(registers: Registers, code: bytes, read_clock: Callable[[], int]) -> bool:
    """The simulated counter counts nanoseconds. An instruction that reads its frequency traps too."""
    word = int.from_bytes(code, "little")
    instruction = word & ~_TARGET_BITS
    if instruction not in (_READ_FREQUENCY, *_READ_COUNTER):
        return False
    if (target := word & _TARGET_BITS) != _ZERO_REGISTER:
        registers[target] = _COUNTER_HZ if instruction == _READ_FREQUENCY else read_clock()
    registers[INSTRUCTION_POINTER] += len(code)
    return True


def emulate_processor_query(registers: Registers, code: bytes) -> bool:
    """Return False: the kernel emulates the instructions that read the processor's features, so the tracer sees
    none."""
    return False


def fails_when_stepped(code: bytes) -> bool:
    """An exclusive store fails, because each step clears the reservation that the load before it has made."""
    word = int.from_bytes(code, "little")
    return any(word & mask == value for mask, value in _EXCLUSIVE_STORES.items())


_NAMES_FROM_0: Final = """
    io_setup io_destroy io_submit io_cancel io_getevents setxattr lsetxattr fsetxattr getxattr lgetxattr fgetxattr
    listxattr llistxattr flistxattr removexattr lremovexattr fremovexattr getcwd lookup_dcookie eventfd2 epoll_create1
    epoll_ctl epoll_pwait dup dup3 fcntl inotify_init1 inotify_add_watch inotify_rm_watch ioctl ioprio_set ioprio_get
    flock mknodat mkdirat unlinkat symlinkat linkat renameat umount2 mount pivot_root nfsservctl statfs fstatfs
    truncate ftruncate fallocate faccessat chdir fchdir chroot fchmod fchmodat fchownat fchown openat close vhangup
    pipe2 quotactl getdents64 lseek read write readv writev pread64 pwrite64 preadv pwritev sendfile pselect6 ppoll
    signalfd4 vmsplice splice tee readlinkat newfstatat fstat sync fsync fdatasync sync_file_range timerfd_create
    timerfd_settime timerfd_gettime utimensat acct capget capset personality exit exit_group waitid set_tid_address
    unshare futex set_robust_list get_robust_list nanosleep getitimer setitimer kexec_load init_module delete_module
    timer_create timer_gettime timer_getoverrun timer_settime timer_delete clock_settime clock_gettime clock_getres
    clock_nanosleep syslog ptrace sched_setparam sched_setscheduler sched_getscheduler sched_getparam sched_setaffinity
    sched_getaffinity sched_yield sched_get_priority_max sched_get_priority_min sched_rr_get_interval restart_syscall
    kill tkill tgkill sigaltstack rt_sigsuspend rt_sigaction rt_sigprocmask rt_sigpending rt_sigtimedwait
    rt_sigqueueinfo rt_sigreturn setpriority getpriority reboot setregid setgid setreuid setuid setresuid getresuid
    setresgid getresgid setfsuid setfsgid times setpgid getpgid getsid setsid getgroups setgroups uname sethostname
    setdomainname getrlimit setrlimit getrusage umask prctl getcpu gettimeofday settimeofday adjtimex getpid getppid
    getuid geteuid getgid getegid gettid sysinfo mq_open mq_unlink mq_timedsend mq_timedreceive mq_notify mq_getsetattr
    msgget msgctl msgrcv msgsnd semget semctl semtimedop semop shmget shmctl shmat shmdt socket socketpair bind listen
    accept connect getsockname getpeername sendto recvfrom setsockopt getsockopt shutdown sendmsg recvmsg readahead brk
    munmap mremap add_key request_key keyctl clone execve mmap fadvise64 swapon swapoff mprotect msync mlock munlock
    mlockall munlockall mincore madvise remap_file_pages mbind get_mempolicy set_mempolicy migrate_pages move_pages
    rt_tgsigqueueinfo perf_event_open accept4 recvmmsg
"""
_NAMES_FROM_260: Final = """
    wait4 prlimit64 fanotify_init fanotify_mark name_to_handle_at open_by_handle_at clock_adjtime syncfs setns sendmmsg
    process_vm_readv process_vm_writev kcmp finit_module sched_setattr sched_getattr renameat2 seccomp getrandom
    memfd_create bpf execveat userfaultfd membarrier mlock2 copy_file_range preadv2 pwritev2 pkey_mprotect pkey_alloc
    pkey_free statx io_pgetevents rseq kexec_file_load
"""
CALL_NAMES = (
    dict(enumerate(_NAMES_FROM_0.split()))
    | dict(enumerate(_NAMES_FROM_260.split(), 260))
    | {436: "close_range", 439: "faccessat2"}
)
