"""All that tracing needs to know of a processor: its registers, some instructions, and the numbers of its system calls.

Each module of this package implements `Processor`, and `processor` is the module for this machine. `setup.py` runs
those modules without the package, so they import only the standard library.
"""

import ctypes
import platform
import sys
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from odradek.sim.testing.traced.processors import aarch64, x86_64

type Registers = ctypes.Array[ctypes.c_int64]
"""The general registers of a thread, in the order in which ptrace transfers them."""


class Processor(Protocol):
    """The interface of a processor's module. `tid` is the real id of a thread that is stopped, and `code` is the four
    bytes at the address of an instruction."""

    NAME: str
    """The name in reports."""
    AUDIT_ARCHITECTURE: int
    """How a seccomp filter recognises a system call of this processor."""
    CALL_NAMES: dict[int, str]
    """The system calls by number: those of Linux 5.0, and two later ones. Programs do not depend on newer
    calls, because they must also run on kernels without them."""
    C_DEFINITIONS: tuple[str, ...]
    """The compiler's options for vdso.c: how it makes a system call, and what its functions are named."""
    VDSO_VERSION: str
    """The symbol version under which libc and Go look for those functions."""

    REGISTER_COUNT: int
    # The following are indexes into `Registers`.
    RESULT: int
    CALL_NUMBER: int
    INSTRUCTION_POINTER: int
    STACK_POINTER: int
    ARGUMENTS: tuple[int, ...]
    CLONE_CHILD_ID: int
    """The argument of `clone` with the address at which the child has its thread id."""

    RESTART_USES_LAST_CALL: bool
    """Whether the kernel restarts an interrupted system call with the first argument of the call that it has entered
    last, which ptrace cannot change. After the tracer has injected a call, that would be the wrong argument."""

    STAT_LINKS_FORMAT: str
    """The format, for `struct`, of `st_nlink`. The offsets are those of `st_nlink`, `st_mode` and `st_uid`."""
    STAT_LINKS_OFFSET: int
    STAT_MODE_OFFSET: int
    STAT_OWNER_OFFSET: int

    SYSTEM_CALL: bytes
    """The instruction that makes a system call."""
    PAUSES: tuple[bytes, ...]
    """The instructions with which a loop declares that it waits."""
    HIDE_RANDOMNESS: tuple[str, tuple[int, ...]]
    """The name and the arguments of a system call that keeps randomness of the processor from a program until its next
    `exec`. It fails on some models."""
    HIDDEN_CAPABILITIES: dict[int, int]
    """The bits that a program does not see, by the kind of the entry in its auxiliary vector (`getauxval`)."""

    def load_registers(self, tid: int, registers: Registers) -> None:
        """Copy the thread's general registers into `registers`."""

    def store_registers(self, tid: int, registers: Registers) -> None:
        """Give the thread these general registers."""

    def vector_registers(self, tid: int) -> bytes:
        """Return the thread's registers for floating-point numbers and vectors."""

    def general_registers(self, registers: Registers) -> tuple[int, ...]:
        """Return the registers with which a program computes. Equal values after each pass through a loop suggest
        that the loop only waits. The flags are left out, because a loop that counts its passes changes them."""

    def argument_reader(self, formats: Sequence[str]) -> Callable[[Registers], tuple[int, ...]]:
        """Return a function that takes the first arguments of a system call from the registers. `formats` has "i" for
        each argument of 32 bits, and "q" for each of 64 bits."""

    def replace_call(self, tid: int, registers: Registers, number: int) -> None:
        """Change the system call before which a thread is stopped; -1 skips it. The caller stores the registers."""

    def rewind_to_call(self, registers: Registers, number: int) -> None:
        """Move a thread back to the instruction that made its system call, so that it makes the call `number`."""

    def emulate_cycle_counter(self, registers: Registers, code: bytes, read_clock: Callable[[], int]) -> bool:
        """If the instruction reads the cycle counter, apply it to the registers and return True."""

    def emulate_processor_query(self, registers: Registers, code: bytes) -> bool:
        """If the instruction queries the processor's features, apply it to the registers and return True."""

    def fails_when_stepped(self, code: bytes) -> bool:
        """Return whether the instruction always fails in a single step, so that a loop which retries it seems stuck."""


PROCESSORS: Final[dict[str, Processor]] = {"x86_64": x86_64, "aarch64": aarch64}
IS_SUPPORTED: Final = sys.platform == "linux" and platform.machine() in PROCESSORS and sys.maxsize > 1 << 32
processor: Final = PROCESSORS.get(platform.machine(), PROCESSORS["x86_64"])
"""The default only lets the tracer be imported on a machine that is not supported."""
CALL_NUMBERS: Final = {name: number for number, name in processor.CALL_NAMES.items()}
