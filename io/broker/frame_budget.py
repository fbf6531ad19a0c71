"""This module decides which unfinished frames may take memory, and in which order the others get it.

A frame requests memory each time that its buffer must grow. It gets the first of these that is available:

1. *Its next increment*, while at most half of the budget is in use. So a frame that announces much and sends little
   costs little, and the pace of many such frames can be measured at the same time.
2. *A reservation* of its whole size, if that fits into the budget. It then never waits again, unless the node
   stops reading its connection (`suspend`).
3. *The overdraft*, which is the right to grow beyond the budget. One frame has it at a time, so a frame that is larger
   than the budget gets through, and ordinary frames pass it meanwhile.

Otherwise it waits, and its bytes stay with the kernel and its sender. No frame gets memory while the requests that the
node is serving fill their own bound, because a finished frame would only add to them.

Invariant: frames that wait for more memory never keep each other from finishing, because they do not have the
overdraft.
"""

from collections import OrderedDict
from typing import Generic, NamedTuple, TypeVar

from odradek.core.connections.session import Backlog

Frame = TypeVar("Frame")


class Need(NamedTuple):
    """The memory that a frame requests."""

    buffer_bytes: int
    """The size of its buffer after the next increment."""
    frame_bytes: int
    """The size of the whole frame."""


class WaitingFrames(Generic[Frame]):
    """A queue in which the oldest and the newest frame take turns.

    A sender shows that it is slow only after it has got memory. In the order of arrival, a working sender would wait
    until each trickling one before it had shown that. With these turns it passes them, and the oldest frame waits at
    most twice as long.
    """

    def __init__(self) -> None:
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
        return next(reversed(entries) if self.is_turn_of_newest else iter(entries))


class FrameBudget(Generic[Frame]):
    """The memory for the frames of one `Receiver` that are still being received, or not yet passed to the node."""

    def __init__(self, total_bytes: int) -> None:
        self.total_bytes = total_bytes
        self.used_bytes = 0
        """The sum of `_granted`, and of the whole frames that are not yet passed to the node, which the caller adds."""
        self.backlog = Backlog(bytes_max=1)
        """The requests that the node is serving, if these frames must wait for them. The default is never full."""
        self._granted: dict[Frame, int] = {}
        """The size up to which the buffer of each frame may grow."""
        self._overdrawn: Frame | None = None
        """The frame that has the overdraft."""
        self._large: WaitingFrames[Frame] = WaitingFrames()
        """The waiting frames of more than half of the budget. They may never fit, so they must not hold up the rest."""
        self._ordinary: WaitingFrames[Frame] = WaitingFrames()

    def has_space(self, more_bytes: int) -> bool:
        """Whether buffers may grow by this much without a reservation."""
        backlog = self.backlog
        return 2 * (self.used_bytes + more_bytes) <= self.total_bytes and backlog.bytes < backlog.bytes_max

    def is_short(self) -> bool:
        """Whether frames wait for memory that other frames hold, and not for the requests that the node is serving."""
        wanted_bytes = self._large.wanted_bytes + self._ordinary.wanted_bytes
        return wanted_bytes > 0 and not self.backlog.full and self.used_bytes + wanted_bytes > self.total_bytes

    def allows(self, frame: Frame, buffer_bytes: int) -> bool:
        """Whether a frame has been granted a buffer of this size."""
        return frame is self._overdrawn or self._granted.get(frame, 0) >= buffer_bytes

    def request(self, frame: Frame, need: Need) -> bool:
        """Return whether a frame may grow now. While frames wait, it must join them, and `grant_waiting` decides."""
        if self.allows(frame, need.buffer_bytes):
            return True
        return not (self._large.needs or self._ordinary.needs) and self._grant(frame, need)

    def wait(self, frame: Frame, need: Need) -> None:
        """Let a frame whose request has failed wait until `grant_waiting` returns it."""
        queue = self._large if 2 * need.frame_bytes > self.total_bytes else self._ordinary
        queue.add(frame, need)

    def grant_waiting(self) -> list[Frame]:
        """Give the free memory to waiting frames, and return these."""
        granted = []
        for queue in (self._large, self._ordinary):
            while queue.needs:
                frame, need = queue.first()
                if not self._grant(frame, need):
                    break
                queue.discard(frame)
                queue.is_turn_of_newest = not queue.is_turn_of_newest
                granted.append(frame)
        return granted

    def charge(self, frame: Frame, buffer_bytes: int) -> None:
        """Count this size for a frame, in place of what it had before."""
        self.used_bytes += buffer_bytes - self._granted.get(frame, 0)
        self._granted[frame] = buffer_bytes

    def release(self, frame: Frame) -> None:
        """Take back all that a frame has, and end its wait."""
        self.used_bytes -= self._granted.pop(frame, 0)
        self._large.discard(frame)
        self._ordinary.discard(frame)
        if frame is self._overdrawn:
            self._overdrawn = None

    def suspend(self, frame: Frame, buffer_bytes: int) -> None:
        """Leave a frame only its present buffer, because the node has stopped reading it, for example for a quota.

        It keeps the overdraft if passing that on could let suspended frames take more than twice the budget.
        """
        other_bytes = self.used_bytes - self._granted.get(frame, 0)
        if frame is not self._overdrawn or other_bytes + buffer_bytes <= 2 * self.total_bytes:
            self.release(frame)
            if buffer_bytes:
                self.charge(frame, buffer_bytes)

    def _grant(self, frame: Frame, need: Need) -> bool:
        if self.backlog.full:
            return False
        own_bytes = self._granted.get(frame, 0)
        if self.has_space(need.buffer_bytes - own_bytes):
            self.charge(frame, need.buffer_bytes)
        elif self.used_bytes - own_bytes + need.frame_bytes <= self.total_bytes:
            self.charge(frame, need.frame_bytes)
        elif self._overdrawn is None:
            self._overdrawn = frame
        else:
            return False
        return True
