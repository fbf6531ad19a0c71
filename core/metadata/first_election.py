"""The first election of an era waits until the voters have compared their disks.

Raft elects any voter whose log is as long as those of a majority. In two situations that is not enough:

* The disks of a copy have equal logs, but metadata from different moments (see `offline.fork`). The newest should lead.
  Absent voters are awaited for `broker.session.timeout.ms`, from when a majority responds.
* A majority of empty disks would found a new cluster, although the remaining voter has the old one. So an empty node
  leaves the election to a voter that has a history. With `controller.quorum.founding.requires.all.voters` it also waits
  for absent voters, without a time limit.

Invariant: a waiting node only refrains from requesting votes. It still votes, and follows a leader.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.introduction import AdmissionResult, Introduction
from odradek.core.controller.state.era import era_in
from odradek.core.metadata.addresses import address_of
from odradek.core.metadata.ports import MetadataServices
from odradek.core.types import MS, Instant, NodeId, Now

if TYPE_CHECKING:
    from odradek.core.metadata.metadata_log import MetadataLog

PROBE_MS: Final = 2_000
PAUSE_MS: Final = 200
"""The time between two rounds of probes."""

FOUNDING_WAITS: Final = (
    "this node is empty, and founds no cluster while a voter is absent, because that voter may have the data: start it,"
    " or set controller.quorum.founding.requires.all.voters=false"
)
COPY_WITHOUT_VOTERS: Final = "the copy begins without some voters: metadata that only their disks have is dropped"


class FirstElection:
    """This machine probes the other voters, for as long as this node's metadata log is empty."""

    __slots__ = ("_broker", "_has_waited", "_in_flight", "_is_ahead", "_metadata", "_wait_ends")

    def __init__(self, broker: MetadataServices, metadata: MetadataLog) -> None:
        self._broker = broker
        self._metadata = metadata
        self._is_ahead: dict[NodeId, bool] = {}
        """For each voter that has responded to its latest probe, whether it has newer metadata than this node."""
        self._in_flight = 0
        self._wait_ends: Instant | None = None
        self._has_waited = False
        """Whether a majority has waited for a session."""

    @property
    def _applies(self) -> bool:
        log = self._metadata.log
        if self._metadata.image.era.is_proposed_copy:
            return log.end == log.start
        return log.end == 0

    @property
    def must_wait(self) -> bool:
        """Whether this node must not request votes yet."""
        if not self._applies:
            return False
        return any(self._is_ahead.values()) or (self._awaits_absent_voters and bool(self._absent_voters()))

    @property
    def _awaits_absent_voters(self) -> bool:
        if self._metadata.image.era.is_proposed_copy:
            return not self._has_waited
        return self._broker.config.controller_quorum_founding_requires_all_voters

    def _absent_voters(self) -> list[NodeId]:
        raft = self._metadata.raft
        assert raft is not None
        return [node for node in raft.voters.ids if node != raft.key.id and node not in self._is_ahead]

    def expire(self, now: Now, out: Out) -> None:
        """Begin a round of probes."""
        raft, admission = self._metadata.raft, self._metadata.admission
        if raft is None or admission is None or not raft.is_voter or not self._applies:
            return
        for voter in raft.voters.voters:
            if voter.key.id != raft.key.id and voter.endpoints:
                address = address_of(voter.key.id, voter.endpoints, raft.voters, self._broker.config)
                self._in_flight += 1
                admission.probe(address._replace(name=""), PROBE_MS, partial(self._probed, voter.key.id), now, out)

    def _probed(self, node: NodeId, found: Introduction | None, now: Now, out: Out) -> None:
        era = self._metadata.image.era
        if found is None or found.node_id != node or found.verdict != AdmissionResult.ADMITTED:
            self._is_ahead.pop(node, None)
        elif era.is_proposed_copy:
            self._is_ahead[node] = era_in(found.era).parent_end > era.parent_end
        else:
            self._is_ahead[node] = found.has_history
        self._in_flight -= 1
        if not self._in_flight:
            self._review_wait(now, out)
            self._broker.timers.set(self, now.mono + PAUSE_MS * MS)

    def _review_wait(self, now: Now, out: Out) -> None:
        assert self._metadata.raft is not None
        if self._wait_ends is None:
            if len(self._is_ahead) + 1 >= self._metadata.raft.voters.majority:
                self._wait_ends = now.mono + self._broker.config.broker_session_timeout_ms * MS
        elif self._wait_ends <= now.mono and not self._has_waited:
            if self._awaits_absent_voters and (absent := self._absent_voters()):
                text = COPY_WITHOUT_VOTERS if self._metadata.image.era.is_proposed_copy else FOUNDING_WAITS
                out.note(text, level="warning", absent=absent)
            self._has_waited = True
