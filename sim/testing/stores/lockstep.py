"""This module runs the processes of a real server one at a time, on simulated time.

`lockstep.c` is preloaded into the server. A process's *turn* begins when this module resumes it. `lockstep.c` ends the
turn wherever the process would wait, and reports the deadline of that wait, the processes that this process has
signalled, and those that it has forked. So this module always knows which processes can go on, and gives them their
turns in an order that repeats.

Invariant: the server and the simulation never run at the same time.
"""

import _socket
import ctypes
import os
import posix
import signal
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from enum import IntEnum
from typing import Final

from odradek.sim.testing.stores.installation import ServerDirectory, ServerError

REPORT: Final = struct.Struct("5q")
"""A message from a process: the `ReportKind`, the simulated id of the process that it has signalled or forked, the real
id of a forked one, the deadline of its wait, and the server's clock."""
TURN: Final = struct.Struct("3q")
"""The message that resumes a process: the server's clock, the real id of a child that has ended or 0, and whether the
turn is hidden. A hidden turn leaves the clock, the entropy and the next process id as they were."""
DESCRIPTOR: Final = struct.Struct("i")
NEVER: Final = 2**63 - 1
FIRST_PID: Final = 100
TURN_S_MAX: Final = 50
"""The real time for which a process may compute without waiting."""
TURNS_MAX: Final = 1_000_000
"""The limit on how often the processes of a database server may be resumed before all of them wait."""
PR_SET_CHILD_SUBREAPER: Final = 36


class ReportKind(IntEnum):
    WAITING = 0
    SIGNALLED = 1
    FORKED = 2


class ServerProcess:
    """This is one process of a server, such as the PostgreSQL backend of one connection."""

    def __init__(self, pid: int, real_pid: int, control: _socket.socket, parent: ServerProcess | None) -> None:
        self.pid = pid
        """The simulated process id, by which the server knows it."""
        self.real_pid = real_pid
        self.control = control
        """The socket on which the process gets each `TURN` and sends each `REPORT`."""
        self.parent = parent
        self.deadline_ns = NEVER
        """The time at which this process's current wait times out, so that it must be resumed even if nothing wakes
        it."""
        self.ended_children: list[int] = []
        """The real ids of the children of whose end it has not learned yet."""
        control.settimeout(TURN_S_MAX)


class Lockstep:
    """This class starts a real database server, and lets its processes run one at a time on simulated time until `kill`
    is called. Its methods raise ServerError."""

    def __init__(self, command: list[str], directory: ServerDirectory, seed: int, clock: Callable[[], int]) -> None:
        self._directory = directory
        self._clock = clock
        """Returns the simulated wall time in nanoseconds."""
        self.now_ns = 0
        """The server's own clock. It may be a little ahead of the simulation's, because each call of `gettimeofday`
        advances it by a microsecond."""
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)  # So `kill` can wait for the server's children.
        control, servers_end = _socket.socketpair(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
        environment = {
            "LD_PRELOAD": directory.lockstep_library,
            "LOCKSTEP_SOCKET": str(servers_end.fileno()),
            "LOCKSTEP_SEED": str(seed),
        }
        self._popen: subprocess.Popen[bytes] = directory.start(command, environment, servers_end.fileno())
        servers_end.close()
        self.main = ServerProcess(FIRST_PID, self._popen.pid, control, None)
        self.newest = self.main
        """The process that was forked last."""
        self._processes = {FIRST_PID: self.main}
        self._runnable = {self.main: None}
        """The processes that wait for a turn, in order."""
        self.followers: dict[ServerProcess, Callable[[ServerProcess], bool]] = {}
        """The processes that stream the server's log, each with the function that reads its output."""
        self._is_hidden = False

    @property
    def deadline_ns(self) -> int:
        """The earliest time at which a process needs a turn."""
        return min((process.deadline_ns for process in self._processes.values()), default=NEVER)

    def wake(self, process: ServerProcess) -> None:
        """Give a process a turn in the next `run`, unless it has ended."""
        if self._processes.get(process.pid) is process:
            self._runnable[process] = None

    def run(self) -> set[ServerProcess]:
        """Resume the server's runnable processes one at a time, until every process waits. Returns the processes that
        ran."""
        self.now_ns = max(self.now_ns, self._clock())
        due = [process for process in self._processes.values() if process.deadline_ns <= self.now_ns]
        for process in sorted(due, key=lambda process: process.deadline_ns):
            self.wake(process)
        had_turn: set[ServerProcess] = set()
        for _ in range(TURNS_MAX):
            if not self._runnable:
                return had_turn
            process = next(iter(self._runnable))
            del self._runnable[process]
            had_turn.add(process)
            self._give_turn(process)
            self._run_followers(process)
        raise ServerError(f"did not come to rest in {TURNS_MAX:,} turns")

    def add_follower(self, read: Callable[[ServerProcess], bool]) -> None:
        """Let the server accept a connection that streams its log. The process of that connection has only hidden
        turns, each right after the turn that has woken it. `read` then gets the process of that earlier turn, and
        returns whether there was output."""
        newest = self.newest
        with self._hidden():
            self.wake(self.main)
            self.run()
            if self.newest is not newest:
                self.followers[self.newest] = read
                self.wake(self.newest)
                self._run_followers(self.main)
                self.run()
        self.newest = newest

    def _run_followers(self, writer: ServerProcess) -> None:
        for follower, read in self.followers.items():
            while follower in self._runnable:
                del self._runnable[follower]
                with self._hidden():
                    self._give_turn(follower)
                follower.deadline_ns = NEVER
                if read(writer):  # It may wait for space in its socket.
                    self.wake(follower)

    @contextmanager
    def _hidden(self) -> Iterator[None]:
        now_ns = self.now_ns
        was_hidden = self._is_hidden
        self._is_hidden = True
        try:
            yield
        finally:
            self.now_ns = now_ns
            self._is_hidden = was_hidden

    def kill(self) -> None:
        """End all processes at once, as a crash would."""
        processes = list(self._processes.values())
        for process in processes:
            posix.kill(process.real_pid, signal.SIGKILL)  # `os.kill` is simulated.
        self._popen.wait()
        for process in processes:  # Parents come first, so each process has been adopted by now.
            process.control.close()
            for real_pid in process.ended_children + ([] if process is self.main else [process.real_pid]):
                with suppress(ChildProcessError):
                    os.waitpid(real_pid, 0)
        self._processes.clear()
        self._runnable.clear()

    def _give_turn(self, process: ServerProcess) -> None:
        ended_child = process.ended_children.pop(0) if process.ended_children else 0
        if process.ended_children:
            self.wake(process)
        try:
            process.control.send(TURN.pack(self.now_ns, ended_child, self._is_hidden), _socket.MSG_NOSIGNAL)
            while self._receive_report(process) is not ReportKind.WAITING:
                pass
        except TimeoutError:
            raise ServerError(f"computed for {TURN_S_MAX} real seconds without waiting") from None
        except ConnectionError:
            self._ended(process)

    def _receive_report(self, process: ServerProcess) -> ReportKind:
        report, rights, _, _ = process.control.recvmsg(REPORT.size, _socket.CMSG_SPACE(DESCRIPTOR.size))
        if not report:
            raise ConnectionResetError
        kind, pid, real_pid, deadline_ns, now_ns = REPORT.unpack(report)
        if kind == ReportKind.WAITING:
            process.deadline_ns = deadline_ns
            self.now_ns = now_ns
        elif kind == ReportKind.FORKED:
            if not rights:
                raise ServerError("has more connections than this process may have open files: raise `ulimit -n`")
            control = _socket.socket(fileno=DESCRIPTOR.unpack(rights[0][2])[0])
            self.newest = self._processes[pid] = ServerProcess(pid, real_pid, control, process)
            self.wake(self.newest)
        elif pid in self._processes:
            self.wake(self._processes[pid])
        return ReportKind(kind)

    def _ended(self, process: ServerProcess) -> None:
        process.control.close()
        del self._processes[process.pid]
        self._runnable.pop(process, None)
        if process.parent is None:
            raise ServerError(f"has exited. The end of its log:\n{self._directory.end_of_log()}")
        process.parent.ended_children.append(process.real_pid)
        self.wake(process.parent)
