"""The calls that start, identify, signal and await threads and processes.

A program sees simulated ids, which repeat. Its process groups and sessions are simulated too: all real processes stay
in one group, so that none can evade a kill.

Invariant: a life can signal only its own processes.
"""

import os
import signal
from errno import ECHILD, EINVAL, ESRCH
from typing import Final

from odradek.sim.testing.traced.calls.futexes import futex_key
from odradek.sim.testing.traced.calls.machine import USAGE_BYTES
from odradek.sim.testing.traced.calls.table import MayWait, Outcome, Word, handles, unsupported
from odradek.sim.testing.traced.ptrace import CALL_ENDED, PTRACE_SYSCALL, VFORKED
from odradek.sim.testing.traced.seccomp import Condition
from odradek.sim.testing.traced.threads import ERESTARTSYS, NEVER, SIGNALS, Process, Thread, Waiting
from odradek.sim.testing.traced.x86_64 import CLONE_CHILD_ID, RESULT

CLONE_PIDFD: Final = 0x1000
CLONE_THREAD: Final = 0x10000
CLONE_PARENT_SETTID: Final = 0x100000
CLONE_CHILD_CLEARTID: Final = 0x200000
CLONE_UNTRACED: Final = 0x800000
CLONE_CHILD_SETTID: Final = 0x1000000
PR_SET_DUMPABLE: Final = 4
PR_SET_TSC: Final = 26
SIGNAL_PID_OFFSET: Final = 16
"""The position of the process id in a `siginfo_t`."""
INIT_ID: Final = 1


@handles("clone")
def clone(thread: Thread, flags: Word, stack: Word, parent_id_address: Word) -> Waiting:
    if flags & (CLONE_PIDFD | CLONE_UNTRACED):
        return -EINVAL
    thread.is_before_call = False
    stop = thread.resume(PTRACE_SYSCALL)
    if stop == CALL_ENDED:
        thread.load_registers()
        return int(thread.registers[RESULT])
    child = thread.life.add_thread(thread.await_child(), thread, is_process=not flags & CLONE_THREAD)
    child_id = child.id
    if flags & CLONE_PARENT_SETTID:
        thread.memory.pack("i", parent_id_address, child_id)
    if flags & CLONE_CHILD_SETTID:
        child.memory.pack("i", thread.registers[CLONE_CHILD_ID], child_id)
    if flags & CLONE_CHILD_CLEARTID:
        child.id_address = thread.registers[CLONE_CHILD_ID]
    while stop == VFORKED and child.process.threads and not child.process.has_executed:
        yield NEVER, (SIGNALS,)
    thread.resume(PTRACE_SYSCALL)
    return child_id


@handles("fork", "vfork")
def fork(thread: Thread) -> Waiting:
    return clone(thread, 0, 0, 0)


@handles("exit")
def exit_thread(thread: Thread) -> MayWait:
    """The kernel would wake only real waiters of the thread's id. It reports the end of a main thread only after that
    of all others, so a main thread ends last."""
    thread.life.wake(futex_key(thread, thread.id_address, is_private=False))
    thread.life.wake(SIGNALS)
    while thread.tid == thread.process.pid and len(thread.process.threads) > 1:
        thread.memory.pack("i", thread.id_address, 0)
        yield NEVER, (SIGNALS,)
    return None


@handles("prctl", only_if=Condition(0, (PR_SET_DUMPABLE, PR_SET_TSC)))
def prctl(thread: Thread) -> int:
    """Ignore the settings that would hide the process from the simulator, or show it the real cycle counter."""
    return 0


# Ids -------------------------------------------------------------------------------------------------------------


def _process(thread: Thread, given_id: int) -> Process | None:
    """Return the living process with a simulated id. The id 0 stands for the caller."""
    found = thread.life.threads.get(given_id) if given_id else thread
    return found.process if found else None


def _real_id(thread: Thread, given_id: int) -> int | None:
    return next((real for real, simulated in thread.life.simulated_ids.items() if simulated == given_id), None)


@handles("getpid")
def getpid(thread: Thread) -> int:
    return thread.process.id


@handles("gettid")
def gettid(thread: Thread) -> int:
    return thread.id


@handles("set_tid_address")
def set_tid_address(thread: Thread, address: Word) -> int:
    thread.id_address = address
    thread.call("set_tid_address")
    return thread.id


@handles("getppid")
def getppid(thread: Thread) -> int:
    parent = thread.process.parent
    return parent.id if parent and parent.threads else INIT_ID


@handles("getpgrp")
def getpgrp(thread: Thread) -> int:
    return thread.process.group


@handles("getpgid", "getsid")
def getpgid_or_getsid(thread: Thread, target: int) -> int:
    if process := _process(thread, target):
        return process.group if thread.call_name == "getpgid" else process.session
    return -ESRCH


@handles("setpgid")
def setpgid(thread: Thread, target: int, group: int) -> int:
    if process := _process(thread, target):
        process.group = group or process.id
    return 0 if process else -ESRCH


@handles("setsid")
def setsid(thread: Thread) -> int:
    process = thread.process
    process.session = process.group = process.id
    return process.id


@handles("prlimit64")
def prlimit(thread: Thread, target: int) -> int:
    process = _process(thread, target)
    return thread.call("prlimit64", process.pid) if process else -ESRCH


# Waiting for children --------------------------------------------------------------------------------------------


def _real_children(thread: Thread, target: int) -> int | None:
    """Return the real id of the child with a simulated id, or -1, for any child, if the target is a group."""
    return _real_id(thread, target) if target > 0 else -1


@handles("wait4")
def wait4(thread: Thread, target: int, status: Word, options: int, usage: Word) -> Waiting:
    pid = _real_children(thread, target)
    if pid is None:
        return -ECHILD
    thread.memory.write(usage, bytes(USAGE_BYTES))
    deadline = 0 if options & os.WNOHANG else NEVER
    result = yield from thread.retry(
        lambda: thread.call("wait4", pid, status, options | os.WNOHANG, 0), (SIGNALS,), deadline, -ERESTARTSYS
    )
    return thread.life.simulated_ids.pop(result, result)


@handles("waitid")
def waitid(thread: Thread, kind: int, target: int, details: Word, options: int) -> Waiting:
    pid = _real_children(thread, target if kind == os.P_PID else -1)
    if pid is None:
        return -ECHILD
    details = details or thread.tree.shared.scratch(b"")

    def attempt() -> int:
        error = thread.call("waitid", os.P_PID if pid > 0 else os.P_ALL, max(pid, 0), details, options | os.WNOHANG, 0)
        return error or int(thread.memory.unpack("i", details + SIGNAL_PID_OFFSET)[0])

    result = yield from thread.retry(attempt, (SIGNALS,), 0 if options & os.WNOHANG else NEVER, -ERESTARTSYS)
    if result > 0:
        ids = thread.life.simulated_ids
        thread.memory.pack("i", details + SIGNAL_PID_OFFSET, ids[result] if options & os.WNOWAIT else ids.pop(result))
    return min(result, 0)


# Signals ---------------------------------------------------------------------------------------------------------


@handles("kill")
def kill(thread: Thread, target: int, number: int) -> int:
    processes = thread.life.processes()
    if target > 0:
        receivers = [process for process in processes if process.id == target]
    elif target == -1:
        receivers = [process for process in processes if process is not thread.process]
    else:
        receivers = [process for process in processes if process.group == (-target or thread.process.group)]
    result = -ESRCH
    for process in sorted(receivers, key=lambda process: process is thread.process):  # The caller may die of it.
        result = _signal(thread, process.threads, number, "kill", process.pid)
    return result


@handles("tkill")
def tkill(thread: Thread, target: int, number: int) -> Outcome:
    receiver = thread.life.threads.get(target)
    return _signal(thread, [receiver], number, "tkill", receiver.tid) if receiver else -ESRCH


@handles("tgkill")
def tgkill(thread: Thread, process: int, target: int, number: int) -> Outcome:
    return tkill(thread, target, number)


def _signal(thread: Thread, receivers: list[Thread], number: int, call: str, real_id: int) -> int:
    if number in (signal.SIGSTOP, signal.SIGTSTP):
        return unsupported(thread, f"with {signal.Signals(number).name}")
    result = thread.call(call, real_id, number)
    if result == 0 and number:
        thread.life.signal_sent(receivers, number)
    return result
