"""The one mechanism behind all obligations: it measures for how long something stays pending, and fails the run when
that exceeds the deadline.

An *obligation* is a promise that something happens, such as "an expired segment is deleted". Its function `find` looks
at a node, and yields what is pending there now. It keeps no state. `Deadlines` calls something *the same* for as long
as it is found with the same key, so a key includes whatever counts as progress.

A *look* is one call of `find`. A fault in the obligation's `Scope` resets its timer, which starts again from zero when
the fault has ended.

Invariant: time is measured from the first look that has found something. So a node never gets less than its deadline.
"""

from collections.abc import Callable, Hashable, Iterable
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.core.types import MS, Instant
from odradek.sim.world import Violation, World

AROSE: Final = "obligation arose: "
FULFILLED: Final = "obligation fulfilled: "
"""The prefixes of the two counters of each obligation. The first counts the items that were found pending in an
undisturbed scope, and the second those of them that were completed before the next disturbance."""

DRIFT_DIVISOR: Final = 1000
"""A node's clock may measure a time too short by one part in this many."""

SUSPICIOUS_MS: Final = 3000
"""A run does not end while something is pending for this much longer than its `due_ms`."""


class Scope(Enum):
    """What the world must leave alone for the time of an obligation to run."""

    PROCESS = auto()
    """The node's process runs."""
    DISK_SPEED = auto()
    """Its disk also works at the usual speed."""
    STORAGE = auto()
    """Its disk also has free space, and the node has had the time to notice that."""
    PEERS = auto()
    """The process runs, and the other nodes that the work needs are left alone: `Pending.excused_until` names them."""
    CLUSTER = auto()
    """No machine, link or bucket is disturbed. Only machines that are gone for good may be down."""
    SERVICE = auto()
    """As CLUSTER; every node serves, and every partition can commit. This depends on the state of the brokers. A
    broken one cannot use it as a lasting excuse, because other obligations limit how long it may fail to serve."""


class Pending(NamedTuple):
    """Something that must happen, and has not happened yet."""

    key: Hashable
    what: str
    """The state of affairs, for the message of a failure, as in "keeps the expired segment 0.log"."""
    due_ms: int = 0
    """The time that the settings allow, such as a session timeout."""
    excused_until: Callable[[], Instant] | None = None
    """Returns the end of a fault that the scope does not cover, such as a moved clock. The timer starts again then. It
    must rest on what the world has done, and is called only when the deadline seems to be over."""


class Deadline(NamedTuple):
    """The terms on which `Deadlines.review` judges one obligation."""

    rule: str
    """The name of the obligation, which a failure reports."""
    calm_from: Instant
    """Since when the scope of the obligation has been left alone; later than now if it is disturbed."""
    slack_ms: int
    """The time that is allowed in addition to `Pending.due_ms`."""
    is_timeout: bool = False
    """True for a timeout that is usually reset before it expires, such as that of a session. It counts as arisen only
    once half of `Pending.due_ms` has passed."""
    is_exact: bool = False
    """Whether the obligation is reviewed after every step. If so, an item that a step has just completed is also
    checked against its deadline."""


class Waiting:
    """What `Deadlines` remembers about one `Pending`."""

    __slots__ = ("has_arisen", "pending", "since")

    def __init__(self, pending: Pending, since: Instant) -> None:
        self.pending = pending
        self.since = since
        self.has_arisen = False
        """Whether it has been counted (see `AROSE`)."""


class Deadlines:
    """The running deadlines of one simulated run."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.running: dict[Hashable, dict[Hashable, Waiting]] = {}
        """What is pending, by the owner that was given to `review` and by its own key. No inner table is empty."""

    def review(self, owner: Hashable, subject: str, deadline: Deadline, found: Iterable[Pending]) -> None:
        """Replace what is pending for `owner`, which is a key for one obligation at one node. `subject` names that node
        in messages. Raises Violation if something is late."""
        now = self._world.now
        before = self.running.pop(owner, {})
        if deadline.calm_from > now:
            return
        before = {key: waiting for key, waiting in before.items() if waiting.since >= deadline.calm_from}
        after: dict[Hashable, Waiting] = {}
        for pending in found:
            if pending.key not in after:
                waiting = before.pop(pending.key) if pending.key in before else Waiting(pending, now)
                after[pending.key] = waiting
                waiting.pending = pending
                self._judge(subject, deadline, waiting)
        for waiting in before.values():
            if deadline.is_exact:
                self._judge(subject, deadline, waiting)
            if waiting.has_arisen:
                self._world.count(FULFILLED + deadline.rule)
        if after:
            self.running[owner] = after

    def _judge(self, subject: str, deadline: Deadline, waiting: Waiting) -> None:
        now, pending = self._world.now, waiting.pending
        waited_ms = (now - waiting.since) // MS
        if not waiting.has_arisen and (not deadline.is_timeout or 2 * waited_ms >= pending.due_ms):
            waiting.has_arisen = True
            self._world.count(AROSE + deadline.rule)
        allowed_ms = pending.due_ms + pending.due_ms // DRIFT_DIVISOR + deadline.slack_ms
        if waited_ms <= allowed_ms:
            return
        if pending.excused_until is not None and now - pending.excused_until() <= allowed_ms * MS:
            return
        raise Violation(deadline.rule, f"{subject} {pending.what} after {waited_ms} ms, of {allowed_ms} ms allowed")

    def suspicious(self) -> set[Waiting]:
        """Return what has been pending for clearly longer than is usual, although its deadline is not over."""
        now = self._world.now
        return {
            waiting
            for table in self.running.values()
            for waiting in table.values()
            if now - max(waiting.since, _excused_until(waiting)) > (waiting.pending.due_ms + SUSPICIOUS_MS) * MS
        }


def _excused_until(waiting: Waiting) -> Instant:
    excused_until = waiting.pending.excused_until
    return waiting.since if excused_until is None else excused_until()


def count_fulfilled(world: World, rule: str) -> None:
    """Count an obligation that is due at one moment, and that its own checker has just seen fulfilled."""
    world.count(AROSE + rule)
    world.count(FULFILLED + rule)
