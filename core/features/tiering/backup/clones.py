"""This module detects that a clone of this cluster writes to the bucket under the same name prefix (incarnation).

Each broker regularly stores its partitions' offsets in an object whose name has a stamp: how far the broker had applied
the metadata log. The earlier processes of a node ended before the current one registered, so they had applied the
metadata at most up to its broker epoch. An object of this node with a later stamp, which this process did not store,
therefore comes from another cluster.

A broker that finds such an object stores a mark, which declares the bucket disputed. The mark stops the deletions of
all brokers of both clusters until an operator removes it, because a broker cannot know which cluster is the original.

Invariant: a cluster without a clone is never disputed, unless two of its processes run with one node id.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.features.tiering.bucket.bucket_health import REMIND_MS
from odradek.core.features.tiering.layout import backup_objects
from odradek.core.features.tiering.layout.backup_objects import WriterStamp
from odradek.core.types import MS, Instant, Now, Offset

OWN_MAX: Final = 256

MARK_TEXT: Final = b"A copy of this cluster has written here. Nothing is deleted while this object exists.\n"
DISPUTED: Final = "a copy of this cluster has written to its folder in the bucket: no object is deleted"
UNDISPUTED: Final = "the folder in the bucket shows no other cluster any more: objects are deleted again"


class CloneDetector:
    """Detects a clone of this cluster that writes to the same bucket, by searching the listings of the cluster's backup
    for objects that the clone has stored."""

    __slots__ = ("_logged_at", "_own", "_seen", "_since", "_subject", "evidence", "has_full_listing")

    def __init__(self, node: int) -> None:
        self._subject = backup_objects.subject_of_node(node)
        self._since: Offset | None = None
        self._own: deque[WriterStamp] = deque(maxlen=OWN_MAX)
        self._seen = ""
        self._logged_at: Instant | None = None
        self.evidence = ""
        """The name of an object that shows another writer; empty if the last complete listing had none."""
        self.has_full_listing = False
        """Whether a listing has reached its last page since this process started."""

    def begin(self, broker_epoch: int) -> None:
        """Prepare for a new listing of the cluster's backup in the bucket. The first call also records the broker epoch
        of this process."""
        self._since = broker_epoch if self._since is None else self._since
        self._seen = ""

    def storing(self, stamp: WriterStamp) -> None:
        """Remember the stamp of an object that this process is about to store, so that it is not taken for another
        cluster's."""
        self._own.append(stamp)

    def listed(self, mark: str, texts: Iterable[str], is_last: bool, now: Now, out: Out) -> None:
        """Search one page of the listing of the cluster's backup for signs of a clone of this cluster, and log when
        they appear, persist or disappear. `mark` is the name of the object that a broker stores when it has found a
        clone."""
        self._seen = self._seen or next((text for text in texts if text == mark or self._is_foreign(text)), "")
        self.has_full_listing |= is_last
        if self._seen or is_last:
            self.evidence = self._seen
        if self.evidence and (self._logged_at is None or now.mono - self._logged_at >= REMIND_MS * MS):
            self._logged_at = now.mono
            out.note(DISPUTED, level="error", name=self.evidence)
        elif not self.evidence and self._logged_at is not None:
            self._logged_at = None
            out.note(UNDISPUTED, level="warning")

    def _is_foreign(self, text: str) -> bool:
        name = backup_objects.parse_name(text) if f"/{self._subject}/" in text else None
        if name is None or self._since is None or name.stamp.applied <= self._since:
            return False
        is_forgotten = len(self._own) == OWN_MAX and name.stamp < self._own[0]
        return not is_forgotten and name.stamp not in self._own
