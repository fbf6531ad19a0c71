"""The processor x86-64. The class `Processor` of this package explains the public names."""

import ctypes
import mmap
import struct
from collections.abc import Callable, Sequence
from functools import cache
from operator import itemgetter
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from odradek.sim.testing.traced.processors import Registers

NAME = "x86-64"
AUDIT_ARCHITECTURE = 0xC000003E
C_DEFINITIONS: tuple[str, ...] = (
    '-DSYSTEM_CALL(number)=__asm__ volatile("syscall" : "+a"(number) : : "rcx", "r11", "memory")',
    "-DEXPORTED(name)=__vdso_##name",
)
VDSO_VERSION = "LINUX_2.6"

REGISTER_COUNT = 27
"""The kernel's `user_regs_struct`."""
RESULT = 10
CALL_NUMBER = 15
INSTRUCTION_POINTER = 16
STACK_POINTER = 19
ARGUMENTS: tuple[int, ...] = (14, 13, 12, 7, 9, 8)
CLONE_CHILD_ID = ARGUMENTS[3]
RESTART_USES_LAST_CALL = False

STAT_LINKS_FORMAT = "Q"
STAT_LINKS_OFFSET = 16
STAT_MODE_OFFSET = 24
STAT_OWNER_OFFSET = 28

SYSTEM_CALL = b"\x0f\x05"
PAUSES: tuple[bytes, ...] = (b"\xf3\x90",)
HIDE_RANDOMNESS: tuple[str, tuple[int, ...]] = ("arch_prctl", (0x1012, 0))
"""After ARCH_SET_CPUID, `cpuid` raises SIGSEGV, and `emulate_processor_query` performs it."""
HIDDEN_CAPABILITIES: dict[int, int] = {}

_libc: Final = ctypes.PyDLL(None)
_PTRACE_GETREGS: Final = 12
_PTRACE_SETREGS: Final = 13
_PTRACE_GETFPREGS: Final = 14
_VECTOR_REGISTERS_BYTES: Final = 512
_RBX: Final = 5
_RCX: Final = 11
_RDX: Final = 12
_RDTSC: Final = b"\x0f\x31"
_RDTSCP: Final = b"\x0f\x01\xf9"
_CPUID: Final = b"\x0f\xa2"
_HIDDEN_BITS: Final = {
    1: (0, 0xFF << 24, 1 << 30, 0),
    7: (0, 1 << 18, 0, 0),
    0xB: (0, 0, 0, -1),
    0x1F: (0, 0, 0, -1),
}
"""For each leaf of `cpuid`, the bits of eax, ebx, ecx and edx that a program does not see: the number of its core, and
the instructions `rdrand` and `rdseed`. Without these, C++ and BoringSSL take their randomness from the kernel."""
_CPUID_FUNCTION: Final = bytes.fromhex(
    "53 8b07 8b4f08"  # push rbx; mov eax, [rdi]; mov ecx, [rdi + 8]
    "0fa2"  # cpuid
    "8907 895f04 894f08 89570c"  # store eax, ebx, ecx and edx from [rdi] on
    "5b c3"  # pop rbx; ret
)


def argument_reader(formats: Sequence[str]) -> Callable[[Registers], tuple[int, ...]]:
    used = {index: {"i": "i4x", "q": "q"}[form] for index, form in zip(ARGUMENTS, formats, strict=False)}
    unpack = struct.Struct("<" + "".join(used.get(index, "8x") for index in range(CALL_NUMBER))).unpack_from
    if len(used) < 2:
        return unpack
    reorder = itemgetter(*map(sorted(used).index, used))
    return lambda registers: reorder(unpack(registers))


def general_registers(registers: Registers) -> tuple[int, ...]:
    return (*registers[: INSTRUCTION_POINTER + 1], registers[STACK_POINTER])


def load_registers(tid: int, registers: Registers) -> None:
    _libc.ptrace(_PTRACE_GETREGS, tid, None, registers)


def store_registers(tid: int, registers: Registers) -> None:
    _libc.ptrace(_PTRACE_SETREGS, tid, None, registers)


def vector_registers(tid: int) -> bytes:
    registers = ctypes.create_string_buffer(_VECTOR_REGISTERS_BYTES)
    _libc.ptrace(_PTRACE_GETFPREGS, tid, None, registers)
    return registers.raw


def replace_call(tid: int, registers: Registers, number: int) -> None:
    registers[CALL_NUMBER] = number


def rewind_to_call(registers: Registers, number: int) -> None:
    registers[RESULT] = registers[CALL_NUMBER] = number
    registers[INSTRUCTION_POINTER] -= len(SYSTEM_CALL)


def emulate_cycle_counter(registers: Registers, code: bytes, read_clock: Callable[[], int]) -> bool:
    if code.startswith(_RDTSCP):
        registers[_RCX] = 0
        registers[INSTRUCTION_POINTER] += len(_RDTSCP)
    elif code.startswith(_RDTSC):
        registers[INSTRUCTION_POINTER] += len(_RDTSC)
    else:
        return False
    registers[_RDX], registers[RESULT] = divmod(read_clock(), 1 << 32)
    return True


def fails_when_stepped(code: bytes) -> bool:
    return False


def emulate_processor_query(registers: Registers, code: bytes) -> bool:
    if not code.startswith(_CPUID):
        return False
    values = (ctypes.c_uint32 * 4)(registers[RESULT], 0, registers[_RCX], 0)
    hidden = _HIDDEN_BITS.get(values[0], (0, 0, 0, 0))
    ctypes.CFUNCTYPE(None, ctypes.c_void_p)(ctypes.addressof(_cpuid_function()))(values)
    for index, value, bits in zip((RESULT, _RBX, _RCX, _RDX), values, hidden, strict=True):
        registers[index] = value & ~bits
    registers[INSTRUCTION_POINTER] += len(_CPUID)
    return True


@cache
def _cpuid_function() -> ctypes.c_char:
    page = mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE, mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC)
    page.write(_CPUID_FUNCTION)
    return ctypes.c_char.from_buffer(page)


_NAMES_IN_ORDER: Final = """
    read write open close stat fstat lstat poll lseek mmap mprotect munmap brk rt_sigaction rt_sigprocmask rt_sigreturn
    ioctl pread64 pwrite64 readv writev access pipe select sched_yield mremap msync mincore madvise shmget shmat shmctl
    dup dup2 pause nanosleep getitimer alarm setitimer getpid sendfile socket connect accept sendto recvfrom sendmsg
    recvmsg shutdown bind listen getsockname getpeername socketpair setsockopt getsockopt clone fork vfork execve exit
    wait4 kill uname semget semop semctl shmdt msgget msgsnd msgrcv msgctl fcntl flock fsync fdatasync truncate
    ftruncate getdents getcwd chdir fchdir rename mkdir rmdir creat link unlink symlink readlink chmod fchmod chown
    fchown lchown umask gettimeofday getrlimit getrusage sysinfo times ptrace getuid syslog getgid setuid setgid
    geteuid getegid setpgid getppid getpgrp setsid setreuid setregid getgroups setgroups setresuid getresuid setresgid
    getresgid getpgid setfsuid setfsgid getsid capget capset rt_sigpending rt_sigtimedwait rt_sigqueueinfo
    rt_sigsuspend sigaltstack utime mknod uselib personality ustat statfs fstatfs sysfs getpriority setpriority
    sched_setparam sched_getparam sched_setscheduler sched_getscheduler sched_get_priority_max sched_get_priority_min
    sched_rr_get_interval mlock munlock mlockall munlockall vhangup modify_ldt pivot_root _sysctl prctl arch_prctl
    adjtimex setrlimit chroot sync acct settimeofday mount umount2 swapon swapoff reboot sethostname setdomainname iopl
    ioperm create_module init_module delete_module get_kernel_syms query_module quotactl nfsservctl getpmsg putpmsg
    afs_syscall tuxcall security gettid readahead setxattr lsetxattr fsetxattr getxattr lgetxattr fgetxattr listxattr
    llistxattr flistxattr removexattr lremovexattr fremovexattr tkill time futex sched_setaffinity sched_getaffinity
    set_thread_area io_setup io_destroy io_getevents io_submit io_cancel get_thread_area lookup_dcookie epoll_create
    epoll_ctl_old epoll_wait_old remap_file_pages getdents64 set_tid_address restart_syscall semtimedop fadvise64
    timer_create timer_settime timer_gettime timer_getoverrun timer_delete clock_settime clock_gettime clock_getres
    clock_nanosleep exit_group epoll_wait epoll_ctl tgkill utimes vserver mbind set_mempolicy get_mempolicy mq_open
    mq_unlink mq_timedsend mq_timedreceive mq_notify mq_getsetattr kexec_load waitid add_key request_key keyctl
    ioprio_set ioprio_get inotify_init inotify_add_watch inotify_rm_watch migrate_pages openat mkdirat mknodat fchownat
    futimesat newfstatat unlinkat renameat linkat symlinkat readlinkat fchmodat faccessat pselect6 ppoll unshare
    set_robust_list get_robust_list splice tee sync_file_range vmsplice move_pages utimensat epoll_pwait signalfd
    timerfd_create eventfd fallocate timerfd_settime timerfd_gettime accept4 signalfd4 eventfd2 epoll_create1 dup3
    pipe2 inotify_init1 preadv pwritev rt_tgsigqueueinfo perf_event_open recvmmsg fanotify_init fanotify_mark prlimit64
    name_to_handle_at open_by_handle_at clock_adjtime syncfs sendmmsg setns getcpu process_vm_readv process_vm_writev
    kcmp finit_module sched_setattr sched_getattr renameat2 seccomp getrandom memfd_create kexec_file_load bpf execveat
    userfaultfd membarrier mlock2 copy_file_range preadv2 pwritev2 pkey_mprotect pkey_alloc pkey_free statx
    io_pgetevents rseq
"""
CALL_NAMES = dict(enumerate(_NAMES_IN_ORDER.split())) | {436: "close_range", 439: "faccessat2"}
