"""This module compares the metadata quorum of a run with its specifications.

After each step of a node, it gives Raft's labels to each mapping, and compares the result with the node. A crash is
labelled by the next process, when that has read the files. Only the faults of disks have no labels:

* A replaced disk is a new replica where voters change. For fixed voters it is the action Wipe, as is a restored disk.
* Damage that takes durable records is the action Shorten.
* If the guards of these actions do not hold, or voters change, the member has *forgotten* something that the quorum may
  need. All steps are still compared. If the quorum then really loses a record or a vote, all comparisons end.
  RestoredVoter says when even that is a violation.

After a recovery of the quorum, a node counts as empty until it has installed a snapshot of the new quorum.

Invariant: a member is excused only for what the world has done to its disk.
"""

from time import perf_counter_ns
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.machine import Label
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.ports import SnapshotId
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.quorum.kraft import KRaftMapping
from odradek.sim.checkers.refinement.quorum.mapping import Mapping
from odradek.sim.checkers.refinement.quorum.members import Member, Members
from odradek.sim.checkers.refinement.quorum.messages import Message, identity_of
from odradek.sim.checkers.refinement.quorum.reconfig import ReconfigMapping
from odradek.sim.checkers.refinement.quorum.restored_voter import RestoredVoterMapping
from odradek.sim.checkers.refinement.quorum.snapshots import SnapshotMapping
from odradek.sim.checkers.refinement.tie import Compared, Tie, Unspecified
from odradek.sim.world.faults import Faults
from odradek.sim.world.host import Host

SNAPSHOT_LIMIT: Final = "metadata_snapshot_bytes"
"""A plan that does not set this limit writes too little metadata for a snapshot."""


class QuorumTie(Tie):
    """This class checks the quorum of one run."""

    def __init__(self, faults: Faults, damage: Damage) -> None:
        self.world = faults.world
        self.damage = damage
        self.plan = plan = faults.plan
        self.hosts = faults.hosts
        self.branches = Branches()
        self.mappings: list[Mapping] = []
        """RestoredVoter comes first, so that it judges an election before a loss ends the comparisons."""
        self.members = Members(self.hosts.values(), are_voters_fixed=not plan.voters)
        self._labels: dict[str, list[Label]] = {}
        """By machine: the labels of the step in which its process has halted."""
        self._fingerprints: dict[str, object] = {}
        """By machine: what Raft's variables depended on when they were last compared."""
        self._high_watermark = 0
        self._recovered_end = 0
        """The end offset of the snapshot with which the quorum was last recovered, or 0."""
        self.mappings.append(RestoredVoterMapping(self.members, self.world))
        if plan.voters:
            self.mappings.append(
                ReconfigMapping(self.members, self.world, frozenset(plan.voters), plan.converts_voters)
            )
        else:
            self.mappings.append(KRaftMapping(self.members, self.world))
        if plan.voters or any(SNAPSHOT_LIMIT in life.limits for node in plan.nodes for life in node.lives):
            self.mappings.append(SnapshotMapping(self.members, self.world))
        self._follow_branches()

    def _follow_branches(self) -> None:
        for mapping in self.mappings:
            self.branches.follow(mapping.walk.spec)

    def compared(self) -> Compared:
        return {mapping.module: (True,) for mapping in self.mappings}

    def ends(self) -> None:
        """At the end of the run, add the branches of the specifications that it passed to the run's counters."""
        for name, count in self.branches.passed().items():
            self.world.count(name, count)

    def began(self, host: Host) -> None:
        """Do nothing: a new process labels its start."""

    def dies(self, host: Host, power: bool) -> None:
        """Keep the labels of a step in which the process halts. It may have sent messages before that."""
        if host.node is not None and host.node.labels:
            self._labels[host.name] = host.node.labels

    # Steps -----------------------------------------------------------------------------------------------------------

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        node = host.node
        all_labels = self._labels.pop(host.name, None) if node is None else node.labels
        if not all_labels or not (labels := [label for label in all_labels if label.subject == QUORUM]):
            return
        began = perf_counter_ns()
        member = self.members.by_machine[host.name]
        if node is not None:
            member.metadata = node.broker.metadata
        if node is not None or labels[0].action != "Start":
            self._check_step(member, labels, is_running=node is not None)
        self.spent_ns += perf_counter_ns() - began

    def _check_step(self, member: Member, labels: list[Label], is_running: bool) -> None:
        mappings = [mapping for mapping in self.mappings if mapping.describes(member)]
        states = [mapping.walk.state for mapping in mappings]
        is_outdated = member.metadata.applied < self._recovered_end
        if labels[0].action == "Start" and not is_outdated:
            self._check_durable_records(member, mappings)
        member.must_be_adopted |= is_outdated
        member.message = None
        if member.must_be_adopted:
            for label in labels:
                self._apply(member, label, [])
            if is_outdated:
                return
            self._adopt(member, labels, mappings)
        else:
            for label in labels:
                self._apply(member, label, mappings)
        if not is_running or member.log.quarantined:
            return
        fingerprint = _fingerprint(member)
        has_changed = fingerprint != self._fingerprints.get(member.host.name)
        self._fingerprints[member.host.name] = fingerprint
        for mapping, state in zip(mappings, states, strict=True):
            if has_changed or mapping.walk.state is not state:
                self._compare(member, mapping)
        if member.forgotten_epoch is not None:
            self._check_caught_up(member)

    def _apply(self, member: Member, label: Label, mappings: list[Mapping]) -> None:
        """Follow the member's messages and votes, and give the other labels to the mappings."""
        _, action, witnesses = label
        match action:
            case "Flush":
                if witnesses[0] == member.durable_end:
                    return
                member.durable_end = witnesses[0]
            case "Send":
                self._record_message(member, witnesses[0], mappings)
                return
            case "Receive":
                member.message = self._received(member, witnesses[0])
                return
            case "SetVote":
                member.unstored_votes.append((witnesses[0], witnesses[1]))
                return
            case "Persist":
                self._persist(member, witnesses[0], mappings)
                return
            case "Start" if not member.has_started:
                member.has_started = True
                return
            case "Start":
                stored = self.members.stored_vote(member)
                written = [number for number, vote in member.unstored_votes if vote == stored]
                self._persist(member, max(written, default=0), mappings)
                member.unstored_votes = []
                member.durable_end = -1
            case "HearLeader":
                member.leader_response = member.message
            case "BecomeLeader":
                member.counted_fetches = {}
            case "Fetch" if member.message is not None:
                member.counted_fetches[member.message.sender] = member.message
            case "AdvanceHw" if mappings:
                self._high_watermark = max(self._high_watermark, witnesses[0])
        for mapping in mappings:
            mapping.apply(member, action, witnesses)

    def _record_message(self, member: Member, body: object, mappings: list[Mapping]) -> None:
        identity = identity_of(body)
        for mapping in mappings:
            mapping.walk.record_message(member.name, identity, self.world.steps)

    def _received(self, member: Member, body: object) -> Message | None:
        sent = member.host.sent
        sender = None if sent is None else self.members.name_at(sent.by, sent.step)
        return None if sent is None or sender is None else Message(sender, identity_of(body), sent.step, body)

    def _persist(self, member: Member, number: int, mappings: list[Mapping]) -> None:
        """Make the election states up to this sequence number durable, in order. One write may stand for several."""
        while member.unstored_votes and member.unstored_votes[0][0] <= number:
            _, vote = member.unstored_votes.pop(0)
            if vote.epoch >= self.members.recovered_epoch:
                member.durable_vote = vote
                for mapping in mappings:
                    mapping.persist(member, vote)

    def _compare(self, member: Member, mapping: Mapping) -> None:
        is_at_risk = any(other.forgotten_epoch is not None for other in self.members)
        if is_at_risk and not mapping.walk.would_hold(mapping.promises, {}):
            raise Unspecified("the quorum has lost what the disks of its voters have lost")
        mapping.walk.compare(member.name, mapping.observe(member))
        self.world.count(f"spec {mapping.module} states")

    # Faults of disks -------------------------------------------------------------------------------------------------

    def wiped(self, host: Host) -> None:
        member = self.members.by_machine[host.name]
        if self.members.are_voters_fixed:
            self._forget(member, is_whole_disk=True)
            return
        lost = member.name
        self.members.replace(member, self.world.steps)
        for mapping in self.mappings:
            mapping.replace(lost, member)
        self._follow_branches()

    def restored(self, host: Host) -> None:
        self._forget(self.members.by_machine[host.name], is_whole_disk=True)

    def _check_durable_records(self, member: Member, mappings: list[Mapping]) -> None:
        """Let a new process lack durable records, if damage can have struck its metadata log."""
        if member.must_be_adopted or not self.damage.affects(member.host, METADATA_LOG):
            return
        if any([mapping.has_lost_durable_records(member) for mapping in mappings]):  # noqa: C419 - each reads the files
            self._forget(member, is_whole_disk=False)

    def _forget(self, member: Member, is_whole_disk: bool) -> None:
        member.must_be_adopted = True
        if not all([mapping.survives_loss(member, is_whole_disk) for mapping in self.mappings]):  # noqa: C419
            epochs = [member.durable_vote.epoch, *[vote.epoch for _, vote in member.unstored_votes]]
            member.forgotten_epoch = max(member.forgotten_epoch or 0, *epochs)
            self.world.count("spec members of the quorum that forgot what it may need")

    def _adopt(self, member: Member, labels: list[Label], mappings: list[Mapping]) -> None:
        member.must_be_adopted = False
        is_new_process = labels[0].action == "Start"
        if is_new_process:
            member.durable_vote = self.members.stored_vote(member)
        for mapping in mappings:
            mapping.adopt(member, is_new_process)
        for label in labels:
            if label.action == "Send":
                self._record_message(member, label.witnesses[0], mappings)

    def _check_caught_up(self, member: Member) -> None:
        """End the excuse of a member once it has all committed records again, and can no longer vote in an epoch that
        it has forgotten."""
        vote = member.durable_vote
        has_votes = vote.epoch >= (member.forgotten_epoch or 0) and vote.leader >= 0
        has_records = member.raft.log.last_epoch == vote.epoch and member.log.durable >= self._high_watermark
        if has_votes and has_records:
            member.forgotten_epoch = None
            if all(other.forgotten_epoch is None for other in self.members):
                for mapping in self.mappings:
                    mapping.resume()

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Take the action RecoverQuorum. The voters can change from now on, even if they were fixed."""
        survivor = self.members.by_machine[host.name]
        if self._recovered_end and (survivor.must_be_adopted or survivor.metadata.applied < self._recovered_end):
            raise Unspecified("the quorum was recovered on two nodes")
        members = self.members
        if members.are_voters_fixed:
            members.are_voters_fixed = False
            members.rename_all(self.world.steps)
            recovered: list[Mapping] = [
                ReconfigMapping(members, self.world, frozenset()),
                SnapshotMapping(members, self.world),
            ]
        else:
            recovered = self.mappings[1:]
        self.mappings = [RestoredVoterMapping(members, self.world), *recovered]
        self._follow_branches()
        self._recovered_end = self._high_watermark = snapshot.end
        members.recover(snapshot.epoch, survivor)
        for mapping in self.mappings:
            mapping.recover_quorum(survivor, snapshot)


def _fingerprint(member: Member) -> object:
    """Return a cheap value that changes with most variables of a member. A change of the others is found when they are
    next compared."""
    raft, log = member.raft, member.log
    positions = (raft.high_watermark, member.metadata.applied, log.start, log.end, log.durable)
    return raft.role, raft.election_store.number, raft.election_store.saved, raft.snapshots.latest, positions
