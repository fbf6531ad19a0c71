"""This module protects the records of a tier that a recovered quorum has forgotten completely.

A *tier* is the part of a partition's log that is in the bucket, as the cluster's metadata records it.  A *manifest* is
an object that lists the segments of a tier.  A *recovered quorum* is the metadata quorum that
`odradek log recover-quorum` builds from a surviving node, after most voters were lost.  It may lack the newest metadata
of the *lost quorum*, and so may not know that a partition has a tier.

Without its tier, a leader reports its *local start*, the first offset on its disk, as the log start, although the
records before it were only moved to the bucket.  Their objects stay, but cannot be served.  Followers that still have
these records would delete them, without having read them from the bucket, and so would all replicas when a new tier
begins at that start.

So the leader first searches its bucket for a manifest of a lost quorum whose records end at or after the leader's local
start.  It is the right broker to search, because it has read those objects before it deleted its copy.  While it
searches, and if it finds one, it refuses the followers that have older records, and begins no new tier.  That ends when
retention advances the leader's log start, or a client's DeleteRecords gives up the records before it.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.effects import ListObjects
from odradek.core.events import ObjectFailed
from odradek.core.features.tiering import names
from odradek.core.features.tiering.downloads import RETRY_MS
from odradek.core.features.tiering.store_requests import Completion
from odradek.core.quorum.jumps import OFFSET_JUMP
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Now, Offset

if TYPE_CHECKING:
    from odradek.core.features.tiering.service import Tiering

LISTED_MAX: Final = 250
"""The most objects in one page of a listing.  The number of pages is not limited."""

FORGOTTEN: Final = "the recovered quorum has forgotten a tier: replicas keep their records before the local start"


class Search(Enum):
    """How far the search of the bucket has come."""

    NOT_BEGUN = auto()
    RUNNING = auto()
    FOUND = auto()
    RELEASED = auto()
    """Nothing needs protection: the bucket has no forgotten uploads that reach the leader's first local offset, or
    DeleteRecords has given their records up."""


class ForgottenTierGuard:
    """Keeps replicas from deleting the records before a leader's first local offset, if a recovery of the quorum may
    have forgotten that they were uploaded. It is the leader's `StartGuard`.

    The guard searches the bucket for such uploads. The search begins only when something waits for it, so most leaders
    never make a request.
    """

    __slots__ = ("_after", "_leader", "_prefix", "_search", "_start", "_tiering", "partition")

    def __init__(self, tiering: Tiering, leader: Leader) -> None:
        self._tiering = tiering
        self._leader = leader
        self.partition = leader.partition
        self._start = leader.log.start
        """The leader's log start offset at its election. While the metadata knows of no uploaded records, only
        retention and DeleteRecords can advance the log start."""
        self._prefix = names.tiers_of(tiering.broker.metadata.image.incarnation, leader.partition)
        self._after = self._prefix
        """The name after which the listing goes on."""
        self._search = Search.NOT_BEGUN

    @property
    def _applies(self) -> bool:
        log = self._leader.log
        return self._leader.failure is None and not log.closed and log.tier is None and log.start == self._start

    @property
    def is_stranded(self) -> bool:
        """Whether the search has found a forgotten tier, and the guard still applies.  The bucket then has records
        before the leader's local start that nobody has deleted, but that clients cannot read."""
        return self._search is Search.FOUND and self._applies

    def holds(self) -> bool:
        """Whether replicas must keep the records before the leader's start.  The first call begins the search."""
        if self._search is Search.RELEASED or not self._applies:
            return False
        if self._search is Search.NOT_BEGUN:
            self._search = Search.RUNNING
            self._tiering.broker.timers.set(self, 0)
        return True

    def deletion_requested(self, before: Offset) -> None:
        """DeleteRecords has given up the records before this offset."""
        if before >= self._start:
            self._search = Search.RELEASED

    def expire(self, now: Now, out: Out) -> None:
        """Request the next page of this partition's objects.  The broker's timers call this to begin the search and to
        retry after a failure; `_listed` calls it after a full page."""
        if self.holds():
            all_tiers = self._prefix.rpartition("/")[0]
            self._tiering.calls.send_request(
                ListObjects(all_tiers, self._after, LISTED_MAX, None), self._listed, now, out
            )

    def _listed(self, event: Completion, now: Now, out: Out) -> None:
        if not self.holds():
            return
        if isinstance(event, ObjectFailed):
            self._tiering.broker.timers.set(self, now.mono + RETRY_MS * MS)
            return
        listed = [text for text, _ in event.value if text.startswith(self._prefix)]
        folder = next(filter(None, map(self._forgotten_folder, listed)), None)
        if folder is not None:
            self._search = Search.FOUND
            self._tiering.stranded[self] = None
            partition = {"topic": self._leader.name, "partition": self.partition.partition}
            out.note(FORGOTTEN, level="error", **partition, local_start=self._start, folder=folder)
        elif len(listed) == LISTED_MAX:
            self._after = listed[-1]
            self.expire(now, out)
        else:
            self._search = Search.RELEASED
            if (led := self._tiering.led.get(self.partition)) is not None:
                led.visit(now, out)

    def _forgotten_folder(self, text: str) -> str | None:
        """Return the folder of the object named `text` if it is a manifest (a list of uploaded segments) from before
        the quorum's recovery, whose records end at or after the leader's first local offset. Otherwise return None."""
        name = names.parse_name(text)
        if name is None or name.kind != names.MANIFEST or name.offset < self._start:
            return None
        # Each recovery skips OFFSET_JUMP offsets of the metadata log, far more than a quorum writes.  So a metadata
        # offset divided by OFFSET_JUMP is the number of recoveries before it.  A tier's generation is such an offset.
        recoveries = self._tiering.broker.metadata.applied // OFFSET_JUMP
        return name.folder if name.generation // OFFSET_JUMP < recoveries else None
