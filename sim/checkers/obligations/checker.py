"""This checker looks at every node and at every compared specification twice a second, and passes what is pending there
to `Deadlines`. It also decides since when the world has left each `Scope` alone.

Invariant: it changes no node and schedules no action, so a run takes the same steps with and without it, up to
`pauses_until_resolved`.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.kernel.lifecycle import Stage
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant
from odradek.core.wire.keys import ApiKey
from odradek.sim.checkers.account.risks import Risks
from odradek.sim.checkers.clocks import ClockFaults
from odradek.sim.checkers.excuses import damaged_at, has_damage
from odradek.sim.checkers.leaders import LeaderChecks
from odradek.sim.checkers.obligations import background, backlog
from odradek.sim.checkers.obligations.damage import announced_gaps
from odradek.sim.checkers.obligations.deadlines import Deadline, Deadlines, Pending, Scope, count_fulfilled
from odradek.sim.checkers.obligations.replication import why_not_serving
from odradek.sim.checkers.obligations.subject import CLUSTER_PARTS, Subject, disk_ms
from odradek.sim.checkers.obligations.table import OBLIGATIONS, PROMISED_MS, Obligation
from odradek.sim.checkers.refinement.fairness import enabled_actions, times_taken
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.checkers.watch import Watch
from odradek.sim.world.disturbances import DISK, NEVER_DISTURBED, Part
from odradek.sim.world.host import Host
from odradek.sim.world.settled import unsettled

LOOK_MS: Final = 500
"""The interval between two looks."""
MESSAGES_MAX: Final = 20
"""The most messages, one after the other, that the work of an obligation needs among the nodes."""
RESOLVING_MS_MAX: Final = 120_000
"""The longest that the end of a run is delayed. It is longer than every slack."""

AMONG_SEVERAL: Final = (Scope.PEERS, Scope.CLUSTER, Scope.SERVICE)

GROUP_APIS: Final = frozenset(
    key.to_bytes(2, "big")
    for key in (
        *(ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT),
        *(ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT),
    )
)
"""The first bytes of the requests that may renew the session of a member."""

EACH_STEP: Final = tuple(obligation for obligation in OBLIGATIONS if obligation.each_step)
EACH_LOOK: Final = tuple(obligation for obligation in OBLIGATIONS if not obligation.each_step)


class Obligations:
    """This `Watcher` enforces the table of obligations, and those that the specifications of `ties` declare."""

    def __init__(
        self,
        watch: Watch,
        hosts: Mapping[str, Host],
        clocks: ClockFaults,
        leaders: LeaderChecks,
        ties: Iterable[Tie],
        risks: Risks,
    ) -> None:
        self._world = watch.world
        self._watch = watch
        self._hosts = hosts
        self._hosts_by_id = {host.plan.node_id: host for host in hosts.values()}
        self._clocks = clocks
        self._leaders = leaders
        self._ties = ties
        self._risks = risks
        self._healed_at: dict[str, Instant] = dict.fromkeys(hosts, NEVER_DISTURBED)
        """Beyond the fault budget: the last look at which each machine had no damage."""
        self._whole_at: Instant = NEVER_DISTURBED
        """The last look at which that was true of all machines, and all replicas were in sync."""
        self._deadlines = Deadlines(watch.world)
        self.backlog = backlog.Backlog()
        self._subjects: dict[str, Subject] = {}
        """The latest process of each machine."""
        self._group_requests: dict[str, list[bytes]] = {}
        """By machine, the list that is its `Subject.group_requests`."""
        self._repair_gaps: dict[str, set[OffsetInterval]] = {}
        """The `Subject.repair_gaps` of all machines. A repair runs while its node is stopped."""
        self._specified: dict[str, int] = {}
        """The deadline of each obligation of a specification that has been pending, by its rule."""
        self._taken: dict[tuple[Walk, str], int] = {}
        """By walk and rule, how often the obliged action had been taken at the last look, if its scope was calm."""
        self._taken_at: Instant = 0
        """The time of that look."""
        self._next_look: Instant = 0
        self._serving_from: Instant = 0
        """A time after the last look at which a node did not serve, or a partition could not commit."""
        self._message_ms = max(host.net.delay_us[1] for host in hosts.values()) // 1000 + 1
        """The longest that a message takes without a fault."""

    def began(self, host: Host) -> None:
        assert host.node is not None
        requests = self._group_requests[host.name] = []
        isr_requested_at = self._leaders.processes[host.name].isr_requested_at
        for log, gap in announced_gaps(host):
            self._repair_gaps.setdefault(log, set()).add(gap)
        self._subjects[host.name] = Subject(
            host,
            host.node,
            self._hosts_by_id,
            self._clocks,
            requests,
            isr_requested_at,
            {},
            self._repair_gaps,
            self.backlog,
        )

    def dies(self, host: Host, power: bool) -> None:
        """Drop the deadlines of a process that ends."""
        for obligation in OBLIGATIONS:
            self._deadlines.running.pop((obligation.find, host.name), None)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Review the obligations that are due after a step. For most steps this costs a few comparisons."""
        if type(event) is ev.Received and event.conn > 0 and bytes(event.frame[:2]) in GROUP_APIS:
            self._group_requests[host.name].append(bytes(event.frame))
        for obligation in EACH_STEP:
            self._review(obligation, self._subjects[host.name])
        if self._world.now >= self._next_look:
            self._look()

    def pauses_until_resolved(self) -> Iterator[int]:
        """At the end of a run, yield pauses in milliseconds until all that is suspiciously late has happened. Raises
        Violation if it misses its deadline. A correct node rarely causes a pause."""
        if not self._subjects:
            return  # A test has switched this checker off, so it has seen no process.
        self._look()
        remaining = self._deadlines.suspicious()
        for _ in range(RESOLVING_MS_MAX // LOOK_MS):
            if not remaining:
                return
            yield LOOK_MS
            self._look()
            remaining &= self._deadlines.suspicious()

    # Looking -----------------------------------------------------------------------------------------------------

    def _look(self) -> None:
        now = self._world.now
        self._next_look = now + LOOK_MS * MS
        subjects = [self._subjects[name] for name, host in self._hosts.items() if host.node is not None]
        are_nodes_serving = not any(why_not_serving(subject.host) for subject in subjects)
        if not are_nodes_serving or not all(map(_can_commit, subjects)):
            self._serving_from = now + 1
        if self._watch.beyond:
            self._look_for_healing()
        self._clocks.look(are_nodes_serving)
        serving = [subject for subject in subjects if subject.node.life.stage is Stage.SERVING]
        self.backlog.update(work for subject in serving for kind in background.KINDS for work in kind(subject))
        for subject in subjects:
            for obligation in EACH_LOOK:
                self._review(obligation, subject)
            self._group_requests[subject.host.name].clear()
        self._review_specifications()
        self._review_backlog()

    def _review(self, obligation: Obligation, subject: Subject) -> None:
        host = subject.host
        owner = (obligation.find, host.name)
        is_in_stage = obligation.any_stage or subject.node.life.stage is Stage.SERVING
        if not is_in_stage or (not obligation.after_damage and self._awaits_healing(obligation.scope, host)):
            self._deadlines.running.pop(owner, None)
            return
        found = list(obligation.find(subject))
        if found or owner in self._deadlines.running:
            slack_ms = obligation.slack_in_run_ms + self._usual_delays_ms(obligation.scope)
            calm_from = self._calm_from(obligation.scope, host)
            deadline = Deadline(obligation.rule, calm_from, slack_ms, obligation.is_timeout, obligation.each_step)
            self._deadlines.review(owner, host.name, deadline, found)

    def _review_backlog(self) -> None:
        """Review all background work. Its scope is SERVICE. After damage, a node may rightly hold records until an
        operator decides."""
        calm_from = self._world.now + 1 if self._watch.beyond else self._cluster_calm_from(Scope.SERVICE)
        deadline = Deadline(backlog.RULE, calm_from, PROMISED_MS + self._usual_delays_ms(Scope.SERVICE))
        self._deadlines.review(backlog.RULE, "the cluster", deadline, self.backlog.pending())

    def _review_specifications(self) -> None:
        """Review the actions that the specifications do not allow to stay enabled. Their scope is SERVICE."""
        calm_from = self._world.now + 1 if self._may_need_operator() else self._cluster_calm_from(Scope.SERVICE)
        found: dict[str, list[Pending]] = {}
        if calm_from <= self._world.now:
            walks = [walk for tie in self._ties if not tie.stopped for walk in tie.live_walks()]
            self._count_prompt_actions(walks, calm_from)
            for action in (action for walk in walks for action in enabled_actions(walk)):
                self._specified[action.rule] = action.deadline_ms
                found.setdefault(action.rule, []).append(Pending(action.key, action.what))
        for rule, deadline_ms in self._specified.items():
            deadline = Deadline(rule, calm_from, deadline_ms + self._usual_delays_ms(Scope.SERVICE))
            self._deadlines.review(rule, "the cluster", deadline, found.get(rule, ()))

    def _count_prompt_actions(self, walks: list[Walk], calm_from: Instant) -> None:
        """Count the obliged actions that were taken between the last look and this one, while their scope was calm. A
        correct node takes some of them in the step that enables them, so no look would ever find those pending."""
        before = self._taken if calm_from <= self._taken_at else {}
        self._taken = {(walk, rule): times for walk in walks for rule, times in times_taken(walk).items()}
        self._taken_at = self._world.now
        for (walk, rule), times in self._taken.items():
            if times > before.get((walk, rule), times):
                count_fulfilled(self._world, rule)

    # Scopes ------------------------------------------------------------------------------------------------------

    def is_excused(self, scope: Scope, host: Host) -> bool:
        """Return whether the deadlines of a scope stand still now, for a running node."""
        return self._awaits_healing(scope, host) or self._calm_from(scope, host) > self._world.now

    def _look_for_healing(self) -> None:
        healed = [name for name, host in self._hosts.items() if not has_damage(host)]
        self._healed_at.update(dict.fromkeys(healed, self._world.now))
        if len(healed) == len(self._hosts) and not unsettled(self._hosts.values(), ()):
            self._whole_at = self._world.now

    def _awaits_healing(self, scope: Scope, host: Host) -> bool:
        """Return whether a fault beyond the budget has struck a scope, and has not healed."""
        if not self._watch.beyond:
            return False
        if scope in AMONG_SEVERAL or self._risks.affect_metadata():
            return self._may_need_operator()
        return damaged_at(host) > self._healed_at[host.name]

    def _may_need_operator(self) -> bool:
        """Return whether the cluster has not been whole since its last damage, or the last act of its operator. Nodes
        that have lost metadata without noticing may never agree again."""
        if not self._watch.beyond:
            return False
        acted_at = self._world.disturbances.left_alone_since(self._hosts, [Part.OPERATOR])
        struck_at = max(acted_at, *map(damaged_at, self._hosts.values()))
        return struck_at >= self._whole_at or METADATA_LOG in self._risks.incomplete

    def _usual_delays_ms(self, scope: Scope) -> int:
        if scope not in AMONG_SEVERAL:
            return 0
        return MESSAGES_MAX * self._message_ms + sum(map(disk_ms, self._hosts.values()))

    def _calm_from(self, scope: Scope, host: Host) -> Instant:
        """Return since when the world has left a scope alone, as far as the node on `host` is concerned."""
        disturbances = self._world.disturbances
        if scope in (Scope.PROCESS, Scope.PEERS):
            return disturbances.left_alone_since([host.name], [Part.PROCESS])
        if scope is Scope.DISK_SPEED:
            return disturbances.left_alone_since([host.name], [Part.PROCESS, Part.DISK_SPEED])
        if scope is not Scope.STORAGE:
            return self._cluster_calm_from(scope)
        assert host.node is not None
        limits = host.node.limits
        # The journal repeats a frame that was refused or held up. Before that, a probe must have found free space.
        recovery_ms = limits.certificate_ms + 2 * disk_ms(host)
        if disturbances.disturbed_until(host.name, [Part.DISK_SPACE]) != NEVER_DISTURBED:
            recovery_ms += limits.full_retry_ms
        return disturbances.left_alone_since([host.name], [Part.PROCESS, *DISK]) + recovery_ms * MS

    def _cluster_calm_from(self, scope: Scope) -> Instant:
        since = self._world.disturbances.steady_since(self._hosts, CLUSTER_PARTS)
        return max(since, self._serving_from) if scope is Scope.SERVICE else since


def _can_commit(subject: Subject) -> bool:
    """Return whether each partition has a leader as far as a node knows, and those that it leads have enough replicas
    in sync."""
    broker = subject.node.broker
    if any(type(replica) is Leader and replica.under_min_isr for replica in broker.replicas.by_log.values()):
        return False
    return all(state.leader >= 0 for _, _, state in broker.metadata.image.partitions())
