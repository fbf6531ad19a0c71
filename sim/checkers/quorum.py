"""This checker verifies each step of the voters against the externally visible rules of `specs/KRaft.tla`.

It only reads each node's role, disk and metadata log, and not the messages in flight. A rule is checked in the step in
which it could first be broken.
"""

from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.node import Node
from odradek.core.raft.election_store import ElectionState, ElectionStore
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Candidate, Prospective
from odradek.core.raft.voters import NO_DIRECTORY, ReplicaKey, VoterSet
from odradek.core.types import MS, Instant, made
from odradek.core.wire.frames import decode_request, decode_response, payload, peek
from odradek.core.wire.quorum import VoteRequest, VoteResponse
from odradek.sim.checkers.refinement.quorum.members import vote_of
from odradek.sim.world import Violation, World
from odradek.sim.world.disturbances import Part
from odradek.sim.world.host import Host
from odradek.sim.world.spans import covered_ns

RESIGN_WITHIN_TIMEOUTS: Final = 3
"""The number of fetch timeouts after which a leader without followers must have resigned. It may need one and a
half."""

CAMPAIGNING: Final = (Prospective, Candidate)

VOTE: Final = (52).to_bytes(2, "big")
"""The first bytes of a Vote request."""


class Elected(NamedTuple):
    """The winner of an election: its node, the number of that node's process, and the time."""

    node: str
    life: int
    time: Instant


class Seen(NamedTuple):
    """The state of a voter after its last step."""

    epoch: int = 0
    high_watermark: int = 0
    durable_vote: bool = True
    voters: VoterSet = VoterSet()


class Quorum:
    """This class follows the elections and the high watermark of all voters of one run."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.elected: dict[int, Elected] = {}
        self.newest = 0
        """The newest epoch that has a leader."""
        self.high_watermark = 0
        """The largest high watermark that any leader reached."""
        self.durable: dict[str, int] = {}
        """By node, how far its metadata log survives a power cut."""
        self.keys: dict[str, ReplicaKey] = {}
        self.seen: dict[str, Seen] = {}
        self.passed: dict[str, object] = {}
        """By node, the last state that passed the checks. They are skipped while the node stays in this state."""

    def began(self, host: Host) -> None:
        """Forget the state of the node's previous process, because a new one has started."""
        self.seen.pop(host.name, None)
        self.passed.pop(host.name, None)

    def wiped(self, host: Host) -> None:
        """Record that a node has lost its disk, so that none of its metadata log is durable."""
        self.durable[host.name] = 0

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check the state of a node in the quorum after one of its steps."""
        node = host.node
        raft = host.raft
        if node is None or raft is None:
            return
        metadata, election_store = node.broker.metadata, raft.election_store
        # All that the rules read, except those for votes that are not durable, for candidates and for stale leaders.
        view = (
            raft.role, election_store.election, election_store.saved, election_store.number, raft.high_watermark,
            raft.history.entries[-1], raft.key,
            metadata.log.durable, metadata.log.end, metadata.applied, metadata.controller, self.newest,
        )  # fmt: skip
        if view == self.passed.get(host.name):
            return
        steady = is_durable(election_store) and raft.epoch >= self.newest and not isinstance(raft.role, CAMPAIGNING)
        self.passed[host.name] = (
            view if steady and host.name in self.seen and raft.high_watermark <= metadata.log.end else None
        )
        self._check(host, node, raft, event, effects)

    def _check(self, host: Host, node: Node, raft: Raft, event: ev.Event, effects: list[ef.Effect]) -> None:
        name, before = host.name, self.seen.get(host.name)
        self.durable[name], self.keys[name] = node.broker.metadata.log.durable, raft.key
        after = self.seen[name] = made(
            Seen, (raft.epoch, raft.high_watermark, is_durable(raft.election_store), raft.voters)
        )
        if before is None:
            return
        if not (before.durable_vote and after.durable_vote) and isinstance(event, ev.Received):
            self._voted(host, event, effects)
        if node.broker.metadata.log.end < before.high_watermark:
            raise Violation("NoTruncateBelowHw", f"{name} cut what is committed below {before.high_watermark}")
        # A voter that learns of a new epoch from its leader's resignation may become a candidate at once.
        if isinstance(raft.role, Prospective) and after.epoch > before.epoch and after.epoch not in self.elected:
            raise Violation("PreVoteChangesNothing", f"{name} asks for pre-votes in the new epoch {after.epoch}")
        if isinstance(raft.role, CAMPAIGNING) and not may_vote(raft):
            raise Violation("OnlyVotersElectOrCount", f"{name} is a candidate, but the voters are {raft.voters.ids}")
        if isinstance(raft.role, RaftLeader):
            self._leads(host, node, raft, raft.role)
            if after.high_watermark > before.high_watermark:
                self._commits(name, node, raft, before.voters)

    def _voted(self, host: Host, event: ev.Received, effects: list[ef.Effect]) -> None:
        """Check that the response to a Vote request is sent only after the vote is durable. A state that the node
        enters after its response need not be durable."""
        if event.conn < 0 or bytes(event.frame[:2]) != VOTE:
            return
        key, version, correlation = peek(event.frame)
        for effect in effects:
            if isinstance(effect, ef.Send) and effect.conn == event.conn:
                if int.from_bytes(payload(effect.chunks[:1])[:4], "big", signed=True) != correlation:
                    continue
                _, response = decode_response(key, version, memoryview(payload(effect.chunks)))
                if not is_kept(decode_request(event.frame).body, response, vote_of(host)):
                    raise Violation("VotePersistedBeforeReply", f"{host.name} answered before its vote was durable")

    def _leads(self, host: Host, node: Node, raft: Raft, role: RaftLeader) -> None:
        known = self.elected.get(raft.epoch)
        is_new = known is None or (known.node, known.life) != (host.name, host.lives)
        # Only a sole voter can win with an empty log once records are committed. It then commits others in their place.
        if is_new and role.start == 0 and self.high_watermark > 0 and len(raft.voters.voters) == 1:
            raise Violation("OneHistory", f"{host.name} founds a quorum, although the cluster has committed records")
        if known is None:
            end = node.broker.metadata.log.end
            # A candidate that receives its votes late leads an epoch that is over.
            if end < self.high_watermark and raft.epoch > self.newest:
                raise Violation(
                    "LeaderCompleteness", f"{host.name} leads with {end} records, {self.high_watermark} committed"
                )
            self.elected[raft.epoch] = Elected(host.name, host.lives, self.world.now)
            self.newest = max(self.newest, raft.epoch)
        elif known.node != host.name:
            raise Violation("ElectionSafety", f"{known.node} and {host.name} lead the quorum in epoch {raft.epoch}")
        elif known.life != host.lives:
            raise Violation("NotLeaderAfterRestartSameEpoch", f"{host.name} leads epoch {raft.epoch} once more")
        if node.broker.metadata.controller is not None and node.broker.metadata.applied <= role.start:
            raise Violation("ActiveOnlyAtLeo", f"{host.name} decides, and has not applied its own first record")
        if raft.epoch < self.newest:
            since = self.elected[self.newest].time
            paused_ns = covered_ns(
                self.world.disturbances.spans(host.name, [Part.PROCESS], since), since, self.world.now
            )
            allowed = RESIGN_WITHIN_TIMEOUTS * raft.config.fetch_timeout_ms * MS + paused_ns
            if self.world.now - since > allowed:
                raise Violation("StaleLeaderResigns", f"{host.name} leads epoch {raft.epoch}, {self.newest} has begun")

    def _commits(self, name: str, node: Node, raft: Raft, earlier: VoterSet) -> None:
        """Check an advance of a leader's high watermark. `earlier` are its voters before this step, which it may have
        changed after the commit."""
        high_watermark, log = raft.high_watermark, node.broker.metadata.log
        self.high_watermark = max(self.high_watermark, high_watermark)
        if log.epochs.at(high_watermark - 1) != raft.epoch:
            raise Violation(
                "NeverCommitOldEpochDirectly", f"{name} committed {high_watermark} records, the last of an old epoch"
            )
        for voter_set in (earlier, raft.voters):
            voters = [voter.key for voter in voter_set.voters]
            holding = [
                holder
                for holder, end in self.durable.items()
                if end >= high_watermark and votes(self.keys[holder], voters)
            ]
            if 2 * len(holding) > len(voters):
                return
        raise Violation(
            "HwMajority", f"{name} committed {high_watermark} records, durable with {holding} of {self.durable}"
        )


def is_kept(request: VoteRequest, response: VoteResponse, stored: ElectionState) -> bool:
    """Whether the epoch and the vote in a Vote response are on the disk. A pre-vote binds the voter to no candidate."""
    if not response.topics:
        return True
    requested, result = request.topics[0].partitions[0], response.topics[0].partitions[0]
    if result.leader_epoch != stored.epoch:
        return result.leader_epoch < stored.epoch
    return (
        requested.pre_vote
        or not result.vote_granted
        or stored.voted == (requested.replica_id, requested.replica_directory_id)
    )


def may_vote(raft: Raft) -> bool:
    """Return whether a replica is in the newest voter set of its log, or in the previous set while it does not know
    that the newest is committed. Until then the newest set can be lost, and the previous one would apply again."""
    *before, (at, newest) = raft.history.entries
    known = [voter.key for voter in newest.voters]
    if before and at >= raft.high_watermark:
        known += [voter.key for voter in before[-1][1].voters]
    return votes(raft.key, known)


def votes(key: ReplicaKey, voters: list[ReplicaKey]) -> bool:
    """Whether a replica is a voter, by node id and, if given, directory id.  Computed independently of the core."""
    return any(voter.id == key.id and voter.directory in (NO_DIRECTORY, key.directory) for voter in voters)


def is_durable(election_store: ElectionStore) -> bool:
    """Whether the vote would survive a power cut.  Computed independently of the core."""
    return election_store.saved == election_store.number
