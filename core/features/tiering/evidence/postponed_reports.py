"""This module postpones the report of a missing object until the broker knows that its metadata is current.

The cluster itself deletes the objects in the bucket that the metadata no longer names. A broker that resumes from a
hang, or that is cut off from the controller, still has older metadata, and looks for those objects in vain. So it
reports a missing object only after it has heard from the controller since the failed download, and has applied all
committed metadata. The sole voter of a cluster always has current metadata, and reports at once.

Only the report waits. The caller (`evidence.py`) counts the records as lost at once, so that no local copy of them is
deleted meanwhile. It forgets the loss if newer metadata does not name the object.
"""

from collections.abc import Callable, Hashable
from itertools import islice
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.raft.roles import RaftFollower
from odradek.core.types import MS, Instant, Now

CHECK_MS: Final = 250
"""While reports wait, the broker looks for the controller's confirmation at this interval."""

REPORTS_PER_STEP: Final = 100
"""The most reports that are made in one step of the node."""

Report = Callable[[Now, Out], None]
"""A callback that logs what is still missing according to the present metadata."""


class PostponedReports:
    """The reports of one broker that wait for the controller's confirmation, at most one for each subject. A subject
    is a partition, or a cache whose reader has failed."""

    def __init__(self, broker: TieringServices) -> None:
        self._broker = broker
        self._waiting: dict[Hashable, tuple[Instant, Report]] = {}
        """For each subject, the time at which a download found its object missing, and its report. The oldest
        comes first."""

    def add(self, subject: Hashable, report: Report, now: Now, out: Out) -> None:
        """Call `report` as soon as the metadata is known to be at least as new as `now`. If a report about this subject
        waits already, it stands for this one too."""
        if self._is_confirmed(now.mono, now):
            report(now, out)
            return
        if not self._waiting:
            self._broker.timers.set(self, now.mono + CHECK_MS * MS)
        self._waiting.setdefault(subject, (now.mono, report))

    def cancel(self, subject: Hashable) -> None:
        """Drop the report about this subject, if one waits."""
        self._waiting.pop(subject, None)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: make the reports for which the controller's confirmation has arrived."""
        for subject, (missed_at, report) in list(islice(self._waiting.items(), REPORTS_PER_STEP)):
            if self._is_confirmed(missed_at, now):
                del self._waiting[subject]
                report(now, out)
        if self._waiting:
            self._broker.timers.set(self, now.mono + CHECK_MS * MS)

    def _is_confirmed(self, since: Instant, now: Now) -> bool:
        """Return whether this broker has applied the metadata that was committed at the time `since`."""
        session, metadata = self._broker.replicas.leadership.session, self._broker.metadata
        if session is None or metadata.raft is None or not session.in_session(since, now):
            return False  # No heartbeat has succeeded since then. For a sole voter, `in_session` needs none.
        role = metadata.raft.role
        if not isinstance(role, RaftFollower):
            return metadata.controller is not None  # Whether this node is the active controller.
        # Heartbeats also succeed while the metadata log lags, for example because its disk hangs.
        last_response_at = role.deadline - metadata.raft.config.fetch_timeout_ms * MS
        return role.leader_responded and last_response_at >= since and metadata.applied >= role.leader_high_watermark
