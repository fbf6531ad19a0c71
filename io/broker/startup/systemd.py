"""This module reports the state of a node to systemd (`Type=notify`; see sd_notify(3)).

Invariant: the watchdog is fed from the thread of the hub, so it fires if the hub hangs.  A failure to send never blocks
or stops the node.
"""

import os
import re
import socket
from collections.abc import Callable, Mapping

import trio

from odradek.core.kernel.lifecycle import Stage
from odradek.core.metrics.readiness import why_not_ready
from odradek.core.node import Node

REPORT_S_MAX = 1.0
REPORT_S_MIN = 0.01

RECOVERY_STAGES = (Stage.NEW, Stage.OPENING, Stage.LOADING, Stage.RECOVERING)
RECOVERY_US = 300_000_000
"""The time, in microseconds, by which each notification during log recovery extends systemd's start timeout. It is long
because no notification can be sent while the event loop is busy reading logs."""


class Systemd:
    """`Systemd` sends notifications to the `NOTIFY_SOCKET` of `environment`. `tell(text, **fields)` logs a note."""

    def __init__(self, node: Node, environment: Mapping[str, str], log: Callable[..., None]) -> None:
        self.node = node
        self.tell = log
        self.address = re.sub("^@", "\0", environment["NOTIFY_SOCKET"])
        self.watchdog_s = _watchdog_s(environment)
        self._reported: list[str] = []
        self._failed = False

    async def run(self) -> None:
        """Report periodically until the task is cancelled."""
        interval = min(self.watchdog_s / 2 or REPORT_S_MAX, REPORT_S_MAX)
        while True:
            await trio.sleep(max(interval, REPORT_S_MIN))
            self.report()

    def report(self) -> None:
        """Send what has changed since the last report that could be sent, and feed the watchdog."""
        stage = self.node.stage
        state = [f"STATUS={why_not_ready(self.node) or 'ready'}"]
        if stage is Stage.SERVING:
            state.append("READY=1")
        elif stage in (Stage.STOPPING, Stage.HALTED):
            state.append("STOPPING=1")
        lines = [line for line in state if line not in self._reported]
        if stage in RECOVERY_STAGES:
            lines.append(f"EXTEND_TIMEOUT_USEC={RECOVERY_US}")
        if self.watchdog_s:
            lines.append("WATCHDOG=1")
        if not lines or self._send("\n".join(lines)):
            self._reported = state

    def _send(self, text: str) -> bool:
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
                sock.settimeout(0)  # Non-blocking.
                sock.sendto(text.encode(), self.address)
        except OSError as error:
            if not self._failed:
                self.tell("cannot notify systemd: check NOTIFY_SOCKET", level="warning", why=str(error))
            self._failed = True
        else:
            self._failed = False
        return not self._failed


def _watchdog_s(environment: Mapping[str, str]) -> float:
    """The timeout of the watchdog; 0 if there is none for this process."""
    own, us = str(os.getpid()), environment.get("WATCHDOG_USEC", "")
    return int(us) / 1e6 if re.fullmatch("[0-9]{1,20}", us) and environment.get("WATCHDOG_PID", own) == own else 0
