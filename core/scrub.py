"""Reads every replica's log in the background, once a period, to find damage before a second replica has some too.

Knows: how far the pass has come, and how fast it must go.  Does not know: how bytes are checked (`log.checked`), or how
a quarantined log is copied again (`replica`).
Invariant: a pass checks every record that was in a log when the pass began and is still there, across restarts too.  At
most one read is in flight.
"""

from collections import deque
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.broker import Broker
from odradek.core.effects import Read, Replace
from odradek.core.limits import KIB, MIB
from odradek.core.log import checked
from odradek.core.log.log import Log, Probe, Slice, Unchecked
from odradek.core.log.tokens import Stored
from odradek.core.machine import Out
from odradek.core.types import MS, FileName, Instant, Now, Offset, WallMs

SCRUB_FILE: Final[FileName] = "scrub.state"

READ_BYTES: Final = 256 * KIB
"""Bytes of one read, unless a batch is larger.  Requests wait while it is checked."""

STEP_BYTES_MIN: Final = 4 * KIB
"""A step that reads less is paced as if it had read this much."""

BYTES_PER_S_MIN: Final = MIB
"""A node with little data ends its pass early, and is idle for the rest of the period."""

INTERVAL_MS_MIN: Final = 1_000
SAVES_PER_PERIOD: Final = 1_000
SAVE_MS_MIN: Final = 100

FINISHED: Final = "scrub finished"
LATE: Final = "a scrub took longer than log.scrub.interval.ms: raise it, or log.scrub.io.max.bytes.per.second"

_FORM: Final = Struct(">4sqqq")
_MAGIC: Final = b"OSC1"


class ScrubState(NamedTuple):
    """The last pass `began` then, and stands at `offset` of the log `name`; the name is empty between two passes.
    `finished` is the end of the last complete pass.  A time of 0 means never."""

    began: WallMs = 0
    finished: WallMs = 0
    offset: Offset = 0
    name: str = ""


class Scrub:
    """Goes through the logs in the order of their names."""

    __slots__ = (
        "_asked",
        "_broker",
        "_end",
        "_interval_ms",
        "_left",
        "_log",
        "_reading",
        "_save_at",
        "_total",
        "bytes",
        "state",
    )

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self.state: ScrubState | None = None
        """None until the file is read."""
        self.bytes = 0
        """Bytes of batches that this process has read."""
        self._interval_ms = 0
        self._left: deque[str] = deque()
        self._total = 0
        """Bytes of all logs when the pass began."""
        self._log: Log | None = None
        self._end: Offset = 0
        """The end of that log when the pass came to it: producers cannot keep the pass there."""
        self._asked: Probe | Unchecked | None = None
        self._reading = False
        self._save_at: Instant = 0

    def configure(self, now: Now) -> None:
        """The node serves, or its settings may have changed.  Nothing is read at once: a start has other work."""
        interval_ms = self._broker.config.log_scrub_interval_ms
        if interval_ms > 0:
            interval_ms = max(interval_ms, INTERVAL_MS_MIN)
        if interval_ms != self._interval_ms:
            self._interval_ms = interval_ms
            self._save_at = now.mono + self._save_ms * MS
            self._broker.timers.set(self, self._save_at)

    @property
    def _save_ms(self) -> int:
        """The work that a restart may lose."""
        return max(SAVE_MS_MIN, self._interval_ms // SAVES_PER_PERIOD)

    def expire(self, now: Now, out: Out) -> None:
        """Take one step."""
        state = self.state
        if self._interval_ms <= 0 or self._reading or not self._broker.ready:
            return
        if state is None:
            self._read(SCRUB_FILE, 0, KIB, out)
        elif self._log is not None:
            self._check(self._log, state, now, out)
        elif self._left:
            self._enter(self._left.popleft(), state, now)
        elif state.name:
            self._finish(state, now, out)
        elif state.began and 0 <= now.wall - state.began < self._interval_ms:
            self._broker.timers.set(self, now.mono + (state.began + self._interval_ms - now.wall) * MS)
        else:
            self._begin(state._replace(began=now.wall), now)

    # The pass ----------------------------------------------------------------------------------------------------

    def _begin(self, state: ScrubState, now: Now) -> None:
        """Begin a pass, or continue that of an earlier process."""
        replicas = self._broker.replicas.by_log
        self.state = state
        self._left = deque(sorted(name for name in replicas if name >= state.name))
        self._total = sum(replica.log.size for replica in replicas.values())
        self._pause(0, now)

    def _enter(self, name: str, state: ScrubState, now: Now) -> None:
        if name != state.name:
            self.state = state._replace(name=name, offset=0)
        self._log = self._broker.store.logs.get(name)
        self._end = 0 if self._log is None else self._log.written
        self._pause(0, now)

    def _check(self, log: Log, state: ScrubState, now: Now, out: Out) -> None:
        if now.mono >= self._save_at:
            self._save(state, now, out)
        offset = max(state.offset, log.start)
        if not self._is_served(log) or offset >= min(self._end, log.written):
            self._log = None
            self._pause(0, now)
            return
        most = min(READ_BYTES, self._broker.limits.recovery_read_bytes)
        found = checked.read(log, offset, most, log.written, True, now.mono + 1)
        if isinstance(found, Slice):  # Nothing counts as checked, so it is empty.
            self._log = None
            self._pause(0, now)
            return
        self._asked = found
        self._read(found.file, found.at, found.size, out)

    def _finish(self, state: ScrubState, now: Now, out: Out) -> None:
        self.state = ScrubState(state.began, now.wall)
        self._save(self.state, now, out)
        took_ms = now.wall - state.began
        out.note(FINISHED, bytes=self._total, took_ms=took_ms)
        if self._total * 1000 > self._interval_ms * self._broker.config.log_scrub_io_max_bytes_per_second:
            out.note(LATE, level="warning", bytes=self._total, took_ms=took_ms)
        self._pause(0, now)

    def _is_served(self, log: Log) -> bool:
        return self._broker.store.logs.get(log.name) is log and not log.quarantined and not log.closed

    def _pause(self, size: int, now: Now) -> None:
        """Wait as long as `size` bytes may take.  A pass aims at half the period, because logs grow meanwhile."""
        wanted = max(BYTES_PER_S_MIN, 2 * self._total * 1000 // max(1, self._interval_ms))
        per_s = min(wanted, self._broker.config.log_scrub_io_max_bytes_per_second)
        self._broker.timers.set(self, now.mono + max(size, STEP_BYTES_MIN) * 1000 * MS // per_s + 1)

    # Files -------------------------------------------------------------------------------------------------------

    def _save(self, state: ScrubState, now: Now, out: Out) -> None:
        """As with an index file, a failure on a full disk costs only time."""
        self._save_at = now.mono + self._save_ms * MS
        out.do(Replace(SCRUB_FILE, encode(state), Stored("", SCRUB_FILE)))

    def _read(self, file: FileName, at: int, size: int, out: Out) -> None:
        self._reading = True
        out.do(Read(file, at, size, self._broker.expect_read(self)))

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """The bytes were read (see `FileReader`)."""
        self._reading = False
        log, asked = self._log, self._asked
        if self.state is None:
            self.state = decode(data)
            if self.state.name:
                self._begin(self.state, now)
        elif log is not None and asked is not None and self._is_served(log):
            log.learn(asked, data, now, out)
            if isinstance(asked, Unchecked) and asked.generation == log.generation and asked.offset >= log.start:
                self.bytes += len(data)
                self.state = self.state._replace(offset=asked.next)
        # Probes of a segment without an index overlap, and their bytes are counted when they are checked.
        self._pause(0 if isinstance(asked, Probe) and not asked.is_index else len(data), now)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """The bytes cannot be read (see `FileReader`)."""
        self._reading = False
        if self.state is None:
            self.state = ScrubState()
        elif self._log is not None and self._asked is not None and self._is_served(self._log):
            self._log.unreadable(self._asked, why, now, out)
        self._pause(0, now)


def encode(state: ScrubState) -> bytes:
    """The content of the state file."""
    body = _FORM.pack(_MAGIC, state.began, state.finished, state.offset) + state.name.encode()
    return body + crc32c(body).to_bytes(4, "big")


def decode(data: bytes) -> ScrubState:
    """The state in the file.  If it is missing or damaged, a new pass begins."""
    body = data[:-4]
    if len(body) < _FORM.size or body[:4] != _MAGIC or crc32c(body).to_bytes(4, "big") != data[-4:]:
        return ScrubState()
    _, began, finished, offset = _FORM.unpack_from(body)
    return ScrubState(began, finished, offset, body[_FORM.size :].decode(errors="replace"))
