"""This module keeps a voter whose disk went back in time from electing a leader that lacks committed metadata.

Raft relies on every majority having a voter with each committed record. A voter that was restored from a snapshot and
one that lags are a majority without it, and a restored disk looks like any restart. So a voter is *unconfirmed* from
its start until it leads, or has caught up with a leader. Its Vote responses show that. A pre-vote whose majority
depends on unconfirmed voters needs the consent of all voters, each of which compares the candidate's log with its
own.

The wait for that consent is bounded, because a majority must be able to work alone. After the failure of a leader the
other voters are confirmed, and do not wait. `specs/RestoredVoter.tla` specifies the rule.
"""

from typing import Final

from odradek.core.raft.roles import Prospective
from odradek.core.raft.voters import VoterSet
from odradek.core.types import MS, Instant

ABSENT_TIMEOUTS: Final = 5
"""For how many election timeouts a candidate waits for voters that do not respond."""

OBJECTED_TIMEOUTS: Final = 15
"""For how many election timeouts it waits once a voter has rejected it. That voter normally wins long before."""


class VoterConfirmation:
    """Whether this voter is confirmed, and how long its pre-votes have waited for the consent of all voters."""

    __slots__ = ("_timeout_ns", "_waiting_since", "_was_rejected", "is_confirmed")

    def __init__(self, election_timeout_ms: int) -> None:
        self.is_confirmed = False
        self._timeout_ns = election_timeout_ms * MS
        self._waiting_since: Instant | None = None
        """When a pre-vote first had a majority, since this voter last led or was caught up."""
        self._was_rejected = False
        """Whether a voter has rejected such a pre-vote."""

    def confirm(self) -> None:
        """Record that this voter leads, or has everything that its leader has committed."""
        self.is_confirmed = True
        self._waiting_since = None
        self._was_rejected = False

    def wait_until(self, role: Prospective, voters: VoterSet, now: Instant) -> Instant | None:
        """Return until when a pre-vote that has a majority must wait for the other voters; None if it need not."""
        tally = role.tally
        has_confirmed_majority = len(tally.granted.keys() - tally.unconfirmed) >= voters.majority
        if has_confirmed_majority or len(tally.granted) + len(tally.replaced) >= len(voters.voters):
            return None
        if self._waiting_since is None:
            self._waiting_since = now
        self._was_rejected |= len(tally.rejected) > len(tally.replaced)
        timeouts = OBJECTED_TIMEOUTS if self._was_rejected else ABSENT_TIMEOUTS
        # A voter may have returned since the last pre-vote, so each one leaves some time for its response.
        return max(self._waiting_since + timeouts * self._timeout_ns, role.deadline - self._timeout_ns * 3 // 4)
