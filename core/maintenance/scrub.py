"""The scrub reads every replica's log in the background, to find damage before a second replica is damaged too.

One pass over all logs runs in each `log.scrub.interval.ms`.  Its reads are paced, and its position is saved in a file,
so that a restart continues the pass.  The bytes are checked by `log.partition.checked`, and a quarantined log is copied
again by `replica`.

Invariant: a pass checks every record that was in a log when the pass began and is still there, across restarts too.  At
most one read is in flight.
"""

from collections import deque
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Read, Replace
from odradek.core.limits import KIB, MIB
from odradek.core.log.files.tokens import Stored
from odradek.core.log.partition import checked
from odradek.core.log.partition.log import Log, Probe, Slice, Unchecked
from odradek.core.replica.ports import ReplicaServices
from odradek.core.types import MS, FileName, Instant, Now, Offset, WallMs

SCRUB_FILE: Final[FileName] = "scrub.state"

READ_BYTES: Final = 256 * KIB
"""The bytes that the background check of logs reads at once, unless a batch is larger. It is small because requests
wait while the CRCs of these bytes are checked."""

STEP_BYTES_MIN: Final = 4 * KIB
"""If the background check of logs reads fewer bytes than this at once, it pauses as long as if it had read this
many."""

BYTES_PER_S_MIN: Final = MIB
"""The lowest rate at which the background check reads the logs. A node with little data thus finishes before the
interval is over, and is then idle."""

INTERVAL_MS_MIN: Final = 1_000
SAVES_PER_PERIOD: Final = 1_000
SAVE_MS_MIN: Final = 100

FINISHED: Final = "scrub finished"
LATE: Final = "a scrub took longer than log.scrub.interval.ms: raise it, or log.scrub.io.max.bytes.per.second"

_FORM: Final = Struct(">4sqqq")
_MAGIC: Final = b"OSC1"


class ScrubState(NamedTuple):
    """This is the progress of the scrub, as it is saved in `SCRUB_FILE`."""

    began: WallMs = 0
    """When the latest pass began; 0 means never."""
    finished: WallMs = 0
    """When the last complete pass ended; 0 means never."""
    offset: Offset = 0
    """The next offset to check in the log `name`."""
    name: str = ""
    """The log that is being checked; empty between two passes."""


class Scrub:
    """The background check that reads all logs of a node and verifies their CRCs. It takes the logs in the order of
    their names, with one read for each expiry of its timer."""

    __slots__ = (
        "_broker",
        "_end",
        "_interval_ms",
        "_log",
        "_pending_read",
        "_reading",
        "_remaining_logs",
        "_save_at",
        "_total_bytes",
        "bytes",
        "state",
    )

    def __init__(self, broker: ReplicaServices) -> None:
        self._broker = broker
        self.state: ScrubState | None = None
        """The progress of the scrub; None until the state file has been read."""
        self.bytes = 0
        """Bytes of batches that this process has read."""
        self._interval_ms = 0
        self._remaining_logs: deque[str] = deque()
        """The names of the logs that this pass has not reached yet."""
        self._total_bytes = 0
        """Bytes of all logs when the pass began."""
        self._log: Log | None = None
        """The log that is being checked."""
        self._end: Offset = 0
        """The end offset of the current log when the pass reached it. The pass stops there, so that producers cannot
        hold it up."""
        self._pending_read: Probe | Unchecked | None = None
        """The latest range of a log that the scrub has begun to read."""
        self._reading = False
        self._save_at: Instant = 0

    def configure(self, now: Now) -> None:
        """Schedule the background check of logs when the node begins to serve, or when its settings may have changed.
        Nothing is read at once, because a starting node has other work."""
        interval_ms = self._broker.config.log_scrub_interval_ms
        if interval_ms > 0:
            interval_ms = max(interval_ms, INTERVAL_MS_MIN)
        if interval_ms != self._interval_ms:
            self._interval_ms = interval_ms
            self._save_at = now.mono + self._save_ms * MS
            self._broker.timers.set(self, self._save_at)

    @property
    def _save_ms(self) -> int:
        """The interval at which the progress is saved, and so the most work that a restart can lose."""
        return max(SAVE_MS_MIN, self._interval_ms // SAVES_PER_PERIOD)

    def expire(self, now: Now, out: Out) -> None:
        """Take the next step of the scrub: read the state file, check a range, or begin or finish a pass."""
        state = self.state
        if self._interval_ms <= 0 or self._reading or not self._broker.ready:
            return
        if state is None:
            self._read(SCRUB_FILE, 0, KIB, out)
        elif self._log is not None:
            self._check(self._log, state, now, out)
        elif self._remaining_logs:
            self._enter(self._remaining_logs.popleft(), state, now)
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
        self._remaining_logs = deque(sorted(name for name in replicas if name >= state.name))
        self._total_bytes = sum(replica.log.size for replica in replicas.values())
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
        bytes_max = min(READ_BYTES, self._broker.limits.recovery_read_bytes)
        to_read = checked.read(log, offset, bytes_max, log.written, at_least_one=True, since=now.mono + 1)
        if isinstance(to_read, Slice):  # Nothing counts as checked, so it is empty.
            self._log = None
            self._pause(0, now)
            return
        self._pending_read = to_read
        self._read(to_read.file, to_read.at, to_read.size, out)

    def _finish(self, state: ScrubState, now: Now, out: Out) -> None:
        self.state = ScrubState(state.began, now.wall)
        self._save(self.state, now, out)
        took_ms = now.wall - state.began
        out.note(FINISHED, bytes=self._total_bytes, took_ms=took_ms)
        if self._total_bytes * 1000 > self._interval_ms * self._broker.config.log_scrub_io_max_bytes_per_second:
            out.note(LATE, level="warning", bytes=self._total_bytes, took_ms=took_ms)
        self._pause(0, now)

    def _is_served(self, log: Log) -> bool:
        return self._broker.store.logs.get(log.name) is log and not log.quarantined and not log.closed

    def _pause(self, size: int, now: Now) -> None:
        """Set the timer for the next read, so that reading `size` bytes stays within the scrub's rate. The rate aims to
        finish a pass in half of the interval, because the logs grow in the meantime."""
        wanted = max(BYTES_PER_S_MIN, 2 * self._total_bytes * 1000 // max(1, self._interval_ms))
        per_s = min(wanted, self._broker.config.log_scrub_io_max_bytes_per_second)
        self._broker.timers.set(self, now.mono + max(size, STEP_BYTES_MIN) * 1000 * MS // per_s + 1)

    # Files -------------------------------------------------------------------------------------------------------

    def _save(self, state: ScrubState, now: Now, out: Out) -> None:
        """Write the state file. As with an index file, a failure on a full disk costs only time."""
        self._save_at = now.mono + self._save_ms * MS
        out.do(Replace(SCRUB_FILE, encode(state), Stored("", SCRUB_FILE)))

    def _read(self, file: FileName, at: int, size: int, out: Out) -> None:
        self._reading = True
        out.do(Read(file, at, size, self._broker.expect_read(self)))

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Load the state file, or check the bytes of a log, and schedule the next step (see `FileReader`)."""
        self._reading = False
        log, pending = self._log, self._pending_read
        if self.state is None:
            self.state = decode(data)
            if self.state.name:
                self._begin(self.state, now)
        elif log is not None and pending is not None and self._is_served(log):
            log.learn(pending, data, now, out)
            if isinstance(pending, Unchecked) and pending.generation == log.generation and pending.offset >= log.start:
                self.bytes += len(data)
                self.state = self.state._replace(offset=pending.next)
        # Probes of a segment without an index overlap, and their bytes are counted when they are checked.
        self._pause(0 if isinstance(pending, Probe) and not pending.is_index else len(data), now)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report a failed read to its log, or begin anew if it was the state file (see `FileReader`)."""
        self._reading = False
        if self.state is None:
            self.state = ScrubState()
        elif self._log is not None and self._pending_read is not None and self._is_served(self._log):
            self._log.unreadable(self._pending_read, why, now, out)
        self._pause(0, now)


def encode(state: ScrubState) -> bytes:
    """The content of the state file."""
    body = _FORM.pack(_MAGIC, state.began, state.finished, state.offset) + state.name.encode()
    return body + crc32c(body).to_bytes(4, "big")


def decode(data: bytes) -> ScrubState:
    """Decode the state file. If it is missing or damaged, return the initial state, so that a new pass begins."""
    body = data[:-4]
    if len(body) < _FORM.size or body[:4] != _MAGIC or crc32c(body).to_bytes(4, "big") != data[-4:]:
        return ScrubState()
    _, began, finished, offset = _FORM.unpack_from(body)
    return ScrubState(began, finished, offset, body[_FORM.size :].decode(errors="replace"))
