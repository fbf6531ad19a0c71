"""This checker demands an injected fault, or another cause that the simulator knows of, for each active controller that
is replaced. While the voters elect another one, no topic is created, no ISR changes and no dead broker loses its
partitions.

A replacement is judged in the step that makes it certain: the controller stops leading the quorum, or another node
begins a later epoch. The end of the controller's process needs no excuse here.

Invariant (ControllerStays): a controller is replaced only soon after a fault or a stop of its own, after faults of so
many voters that the rest is no majority, or after a change of the voters. No fault explains that a voter deposes
a controller whose majority has kept following it.
"""

from collections.abc import Callable, Mapping
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Candidate, Prospective, RaftFollower
from odradek.core.raft.voters import Voter, VoterSet
from odradek.core.types import MS, Instant
from odradek.sim.checkers.excuses import has_damage
from odradek.sim.checkers.impairments import Impairments
from odradek.sim.checkers.silences import EXCHANGE_MESSAGES, LATENCY, LOST_QUORUM, held_up
from odradek.sim.world import Violation, World
from odradek.sim.world.disk import DAMAGE
from odradek.sim.world.disturbances import NEVER_DISTURBED
from odradek.sim.world.host import Host

RULE: Final = "ControllerStays"
EXCUSED: Final = "changes of the controller excused by: "
"""The prefix of the counters, which continue with the cause."""

CHANGE_OF_VOTERS: Final = "change of voters"
CONTESTED_ELECTION: Final = "contested election"
IMPAIRMENT: Final = "impairment"

FETCH_DISK_EFFECTS: Final = 3
"""The disk effects between two fetches of a voter: an append, and the syncs of its segment and of the journal."""


class ActiveController:
    """What the checker has observed of a node since it became the active controller."""

    def __init__(self, host: Host, raft: Raft) -> None:
        self.host = host
        self.raft = raft
        self.epoch = raft.epoch
        self.elected_at = host.world.now
        self.voters: VoterSet = raft.voters


class ControllerChanges:
    """This `Watcher` follows the epochs of all nodes. `is_metadata_at_risk` returns whether faults beyond the budget
    may have given the voters different histories, so that some of them refuse each other."""

    def __init__(
        self, world: World, hosts: Mapping[str, Host], impairments: Impairments, is_metadata_at_risk: Callable[[], bool]
    ) -> None:
        self._world = world
        self._hosts = {host.plan.node_id: host for host in hosts.values()}
        self._impairments = impairments
        self._is_metadata_at_risk = is_metadata_at_risk
        self._active: ActiveController | None = None
        """The controller of the latest epoch, until its replacement has been judged."""
        self._epochs: dict[str, int] = {}
        """The epoch of each node after its last step, even if it is down now."""
        self._followed_epochs: dict[str, int] = {}
        """For each node, the last epoch whose leader has responded to its fetch."""
        self._following_since: dict[str, Instant] = {}
        """The nodes that follow a leader which responds, and since when. Such a node must grant no pre-vote."""
        self._campaigning_since: dict[str, Instant] = {}
        """The nodes that run for election, and since when. A node that is held up may count old pre-votes."""
        self._joined_at: dict[str, Instant] = {}
        """When each running process had loaded its disk, and began to take part in the quorum."""
        self._voters_changed_at: Instant = NEVER_DISTURBED

    def began(self, host: Host) -> None:
        self._joined_at.pop(host.name, None)

    def dies(self, host: Host, power: bool) -> None:
        self._following_since.pop(host.name, None)
        self._campaigning_since.pop(host.name, None)
        if self._active is not None and self._active.host is host:
            self._active = None

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        raft, active = host.raft, self._active
        if raft is None:
            return
        role = raft.role
        epoch = self._epochs[host.name] = raft.epoch
        self._joined_at.setdefault(host.name, self._world.now)
        self._follow_role(host.name, raft)
        if active is None:
            if type(role) is RaftLeader and role.announced and epoch == max(self._epochs.values()):
                self._active = ActiveController(host, raft)
        elif host is active.host:
            if raft.voters is not active.voters:
                self._follow_voters(active)
            if type(role) is not RaftLeader or epoch != active.epoch:
                self._judge(active, challenger=None)
        elif epoch > active.epoch:
            self._judge(active, challenger=host)

    def _follow_role(self, name: str, raft: Raft) -> None:
        role = raft.role
        if type(role) is RaftFollower and role.leader_responded:
            self._followed_epochs[name] = raft.epoch
            self._following_since.setdefault(name, self._world.now)
        else:
            self._following_since.pop(name, None)
        if type(role) is Prospective or type(role) is Candidate:
            self._campaigning_since.setdefault(name, self._world.now)
        else:
            self._campaigning_since.pop(name, None)

    def _follow_voters(self, active: ActiveController) -> None:
        before, active.voters = active.voters, active.raft.voters
        if [voter.key for voter in before.voters] != [voter.key for voter in active.voters.voters]:
            self._voters_changed_at = self._world.now

    def _judge(self, active: ActiveController, challenger: Host | None) -> None:
        """Judge that a controller has resigned, or that `challenger` has begun a later epoch."""
        self._active = None
        if cause := self._excuse(active, challenger):
            self._world.count(EXCUSED + cause)
            return
        how = "resigns" if challenger is None else f"is deposed by {challenger.name}"
        led_ms = (self._world.now - active.elected_at) // MS
        what = f"{active.host.name} {how} after {led_ms} ms as the controller of epoch {active.epoch}"
        raise Violation(RULE, f"{what}, and no fault, stop or change of voters explains that")

    def _excuse(self, active: ActiveController, challenger: Host | None) -> str:
        """Return the cause that explains the replacement of a controller now, or "" if there is none."""
        controller, raft, now = active.host, active.raft, self._world.now
        campaign_began = now if challenger is None else self._campaigning_since.get(challenger.name, now)
        # A fault counts if it has lasted until `since`. A challenger that was held up acts on what it knew before.
        was_challenger_held_up = challenger is not None and bool(held_up(challenger, campaign_began))
        since = (campaign_began if was_challenger_held_up else now) - aftermath_ns(raft)
        if has_damage(controller) or self._is_metadata_at_risk():
            return DAMAGE
        if self._voters_changed_at >= since or not raft.is_voter:
            return CHANGE_OF_VOTERS
        if challenger is not None and self._has_kept_its_majority(active, campaign_began):
            return ""
        if own_faults := held_up(controller, since):
            latest = max(own_faults)
            return latest.fault
        if self._impairments.gives_way_for_a_fault(controller):
            return IMPAIRMENT
        others = [voter for voter in raft.voters.voters if voter.key.id != raft.key.id]
        absent = [voter.key.id for voter in others if self._was_absent(voter, active, since)]
        if len(raft.voters.voters) - len(absent) < raft.voters.majority:
            return LOST_QUORUM
        if challenger is not None and active.elected_at >= since:
            # The pre-votes for it were granted before the voters knew the winner.
            has_followed = self._followed_epochs.get(challenger.name) == active.epoch
            if not has_followed or challenger.plan.node_id in absent:
                return CONTESTED_ELECTION
        return LATENCY if others and _may_fetch_too_slowly(controller, raft) else ""

    def _has_kept_its_majority(self, active: ActiveController, since: Instant) -> bool:
        """Return whether a majority of the voters has led or followed from before `since` until now."""
        voters = active.raft.voters
        names = [self._hosts[node_id].name for node_id in voters.ids if node_id in self._hosts]
        followers = sum(self._following_since.get(name, since) < since for name in names)
        own_vote = 1 if active.elected_at < since else 0
        return followers + own_vote >= voters.majority

    def _was_absent(self, voter: Voter, active: ActiveController, since: Instant) -> bool:
        """Return whether a fault may have kept another voter from fetching from the controller after `since`."""
        now, host = self._world.now, self._hosts.get(voter.key.id)
        if host is None or (
            active.raft.history.kraft_version > 0 and voter.key.directory != host.identity.directory_id
        ):
            return True  # Its disk is lost.
        link_faults = self._world.disturbances.link_spans(active.host.name, host.name, since)
        is_starting = self._joined_at.get(host.name, now) >= since
        return bool(held_up(host, since) or link_faults) or is_starting or has_damage(host)


def aftermath_ns(raft: Raft) -> int:
    """Return for how long a fault that has healed can still cause an election. A request that it has lost must time
    out, and the voter must connect again. Until then its fetch timeout may end, and the pre-vote that follows lasts for
    up to two election timeouts."""
    config = raft.config
    reconnect_ms = config.request_timeout_ms + raft.limits.link_retry_ms_max
    check_quorum_ms = config.fetch_timeout_ms * 3 // 2  # As in Kafka, a leader resigns after so long without fetches.
    return (max(reconnect_ms, check_quorum_ms) + 2 * config.election_timeout_ms) * MS


def _may_fetch_too_slowly(controller: Host, raft: Raft) -> bool:
    """Return whether the delays of the plan can let a fetch timeout end without any fault."""
    _, longest_delay_us = controller.net.delay_us
    message_ns = longest_delay_us * 1000
    fetch_ns = max(raft.config.fetch_wait_ms * MS, EXCHANGE_MESSAGES * message_ns) + 2 * message_ns
    disk_ns = FETCH_DISK_EFFECTS * controller.timed_disk.slowest_without_faults
    return fetch_ns + disk_ns >= raft.config.fetch_timeout_ms * MS
