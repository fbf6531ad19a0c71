"""This module decides which unfinished frames may take memory, and in which order the others get it.

A frame requests memory each time that its buffer must grow. It gets the first of these that is available:

1. *Its next increment*, while at most half of the budget is in use. So a frame that announces much and sends little
   costs little, and the pace of many such frames can be measured at the same time.
2. *A reservation* of its whole size, if that fits into the budget. It then never waits again, unless the node
   stops reading its connection (`suspend`).
3. *The overdraft*, which is the right to grow beyond the budget. One frame has it at a time, so a frame that is larger
   than the budget gets through, and ordinary frames pass it meanwhile.

Otherwise it waits, and its bytes stay with the kernel and its sender. A frame whose bytes have all arrived there does
not wait for the others (`grant_arrived`): it is read at once, and so needs its memory only for a moment.

No frame gets memory while the requests of its kind fill their pool in the node (`core/connections/backlog.py`), because
it would only add to them. Each kind has queues of its own, so that such frames delay no others.

Invariant: frames that wait for more memory never keep each other from finishing, because they do not have the
overdraft.
"""

from collections import OrderedDict
from typing import Final, NamedTuple

from odradek.core.connections.backlog import Backlog, RequestPool

ARRIVED_DIVISOR: Final = 4
"""Frames that have arrived may take this part of the budget in addition. They hardly ever need it, but with TLS a peer
can make an incomplete frame look complete."""


class Need(NamedTuple):
    """The memory that a frame requests."""

    buffer_bytes: int
    """The size of its buffer after the next increment."""
    frame_bytes: int
    """The size of the whole frame."""
    pool: RequestPool
    """Where the node will count the request."""
    is_on_slow_line: bool = False
    """Whether the last large frame of its connection has taken long to arrive."""


class QueueKey(NamedTuple):
    """What the frames that wait in one queue have in common."""

    pool: RequestPool
    is_large: bool
    """Whether they have more than half of the budget. They may never fit, so they must not hold up the rest."""
    is_on_slow_line: bool
    """Whether they will keep their memory for seconds. Other frames then need not wait behind all of them."""


class WaitingFrames[Frame]:
    """A queue in which the oldest and the newest frame take turns.

    A sender shows that it is slow only after it has got memory. In the order of arrival, a working sender would wait
    until each trickling one before it had shown that. With these turns it passes them, and the oldest frame waits at
    most twice as long. Where the pace of the senders is known (`is_in_order`), the frames simply keep their order.
    """

    def __init__(self, is_in_order: bool) -> None:
        self.is_in_order = is_in_order
        self.needs: OrderedDict[Frame, Need] = OrderedDict()
        self.wanted_bytes = 0
        """The total size of the waiting frames."""
        self.is_turn_of_newest = False

    def add(self, frame: Frame, need: Need) -> None:
        if frame not in self.needs:
            self.needs[frame] = need
            self.wanted_bytes += need.frame_bytes

    def discard(self, frame: Frame) -> None:
        if frame in self.needs:
            self.wanted_bytes -= self.needs.pop(frame).frame_bytes

    def first(self) -> tuple[Frame, Need]:
        """Return the frame whose turn it is, and its need."""
        entries = self.needs.items()
        return next(reversed(entries) if self.is_turn_of_newest and not self.is_in_order else iter(entries))


class FrameBudget[Frame]:
    """The memory for the frames of one `Receiver` that are still being received, or not yet passed to the node."""

    def __init__(self, total_bytes: int) -> None:
        self.total_bytes = total_bytes
        self.extra_bytes = 0
        """By how much reservations may exceed `total_bytes`, because senders on slow lines keep theirs for long, and
        the node has memory to spare. The caller sets it."""
        self.used_bytes = 0
        """The sum of `_granted`, and of the whole frames that are not yet passed to the node, which the caller adds."""
        self.backlog = Backlog(bytes_max=1)
        """The requests that the node is serving, if these frames must wait for them. The default is never full."""
        self.is_disk_behind = False
        """Whether so many records wait in memory for their files that large Produce requests must wait too. The caller
        sets it."""
        self._granted: dict[Frame, int] = {}
        """The size up to which the buffer of each frame may grow."""
        self._overdrawn: Frame | None = None
        """The frame that has the overdraft."""
        self._arrived: dict[Frame, int] = {}
        """The sizes of the frames that `grant_arrived` has allowed."""
        self._arrived_bytes = 0
        self._queues: dict[QueueKey, WaitingFrames[Frame]] = {}
        """The queues that have frames, in the order of their turns."""

    def has_space(self, more_bytes: int) -> bool:
        """Whether buffers may grow by this much for any frame, which then need not request memory."""
        backlog = self.backlog
        return 2 * (self.used_bytes + more_bytes) <= self.total_bytes and backlog.bytes < backlog.bytes_max

    def is_short(self) -> bool:
        """Whether frames wait for memory that other frames hold, and not for the requests that the node is serving."""
        wanted_bytes = sum([queue.wanted_bytes for key, queue in self._queues.items() if self.admits(key.pool)])
        return wanted_bytes > 0 and self.used_bytes + wanted_bytes > self.total_bytes

    def admits(self, pool: RequestPool) -> bool:
        """Whether the node takes further requests that count in this pool."""
        return not (self.backlog.is_full(pool) or (self.is_disk_behind and pool in self.backlog.large_produces))

    def allows(self, frame: Frame, buffer_bytes: int) -> bool:
        """Whether a frame has been granted a buffer of this size."""
        return frame is self._overdrawn or self._granted.get(frame, 0) >= buffer_bytes or frame in self._arrived

    def request(self, frame: Frame, need: Need) -> bool:
        """Return whether a frame may grow now. While frames wait for memory, it must join them, and `grant_waiting`
        decides."""
        if self.allows(frame, need.buffer_bytes):
            return True
        for key in self._queues:
            if self.admits(key.pool):
                return False
        return self._grant(frame, need)

    def has_space_for_arrived(self, frame_bytes: int, pool: RequestPool) -> bool:
        """Whether a frame may pass the waiting ones if all its bytes have arrived."""
        return (self._arrived_bytes + frame_bytes) * ARRIVED_DIVISOR <= self.total_bytes and self.admits(pool)

    def grant_arrived(self, frame: Frame, frame_bytes: int) -> None:
        """Allow a frame its whole size, and end its wait. The caller has checked `has_space_for_arrived`, and reads the
        rest of the frame at once."""
        self.release(frame)
        self._arrived[frame] = frame_bytes
        self._arrived_bytes += frame_bytes

    def wait(self, frame: Frame, need: Need) -> None:
        """Let a frame whose request has failed wait until `grant_waiting` returns it. If it waits already, it keeps its
        turn."""
        is_large = 2 * need.frame_bytes > self.total_bytes
        key = QueueKey(need.pool, is_large, need.is_on_slow_line)
        if key not in self._queues:
            self._queues[key] = WaitingFrames(is_in_order=need.is_on_slow_line)
        self._queues[key].add(frame, need)

    def grant_waiting(self) -> list[Frame]:
        """Give the free memory to waiting frames, and return these. The queues take turns."""
        granted = []
        while (frame := self._grant_next()) is not None:
            granted.append(frame)
        return granted

    def charge(self, frame: Frame, buffer_bytes: int) -> None:
        """Count this size for a frame, in place of what it had before."""
        self.used_bytes += buffer_bytes - self._granted.get(frame, 0)
        self._granted[frame] = buffer_bytes

    def release(self, frame: Frame) -> None:
        """Take back all that a frame has, and end its wait."""
        self.used_bytes -= self._granted.pop(frame, 0)
        self._arrived_bytes -= self._arrived.pop(frame, 0)
        if frame is self._overdrawn:
            self._overdrawn = None
        if self._queues:
            for queue in self._queues.values():
                queue.discard(frame)
            self._queues = {key: queue for key, queue in self._queues.items() if queue.needs}

    def suspend(self, frame: Frame, buffer_bytes: int) -> None:
        """Leave a frame only its present buffer, because the node has stopped reading it, for example for a quota.

        It keeps the overdraft if passing that on could let suspended frames take more than twice the budget. For the
        same reason it keeps what `grant_arrived` has allowed.
        """
        other_bytes = self.used_bytes - self._granted.get(frame, 0)
        keeps_overdraft = frame is self._overdrawn and other_bytes + buffer_bytes > 2 * self.total_bytes
        if not keeps_overdraft and frame not in self._arrived:
            self.release(frame)
            if buffer_bytes:
                self.charge(frame, buffer_bytes)

    def _grant_next(self) -> Frame | None:
        """Give memory to the next frame of the first queue that can have some, and move that queue to the end."""
        for key, queue in self._queues.items():
            frame, need = queue.first()
            if self._grant(frame, need):
                queue.discard(frame)
                queue.is_turn_of_newest = not queue.is_turn_of_newest
                del self._queues[key]
                if queue.needs:
                    self._queues[key] = queue
                return frame
        return None

    def _grant(self, frame: Frame, need: Need) -> bool:
        if not self.admits(need.pool):
            return False
        other_bytes = self.used_bytes - self._granted.get(frame, 0)
        if 2 * (other_bytes + need.buffer_bytes) <= self.total_bytes:
            self.charge(frame, need.buffer_bytes)
        elif other_bytes + need.frame_bytes <= self.total_bytes + self.extra_bytes:
            self.charge(frame, need.frame_bytes)
        elif self._overdrawn is None:
            self._overdrawn = frame
        else:
            return False
        return True
