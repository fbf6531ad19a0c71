"""This module plants the bugs that need several nodes: those of the metadata quorum (ids with Q) and those of
replication (ids with R). `test_raft_bugs.py` and `test_replica_bugs.py` in `tests/exhaustive` cite the Kafka issue or
the rule of the published ones. The bugs of a quorum with changing voters (Q4, Q8, Q10, Q13) are in `voters.py`.

Whole nodes meet the conditions of four bugs too rarely. These are planted only in smaller simulations, which reorder
and duplicate messages freely:

* Q9 (`tests/core/raft`): a request reaches a new leader just before its first commit.
* Q18 (`tests/core/raft`): a stale log is longer than the new leader's.
* R13 and R15 (`tests/core/controller`): a leader's ISR change is in flight while the partition changes, or while a
  replica dies and registers again. Other checks nearly always reject such a change.

Invariant: nothing here is reachable from production code.
"""

from typing import Any

import attrs

from odradek.core.cluster.log_reports import LogReports
from odradek.core.controller.brokers import brokers, in_sync
from odradek.core.controller.partitions import moves, partitions
from odradek.core.log.segments.epochs import Epochs
from odradek.core.raft import election_store, following, leading, voting
from odradek.core.raft import leader as quorum_leader
from odradek.core.raft.election_store import ElectionState
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import Prospective, VoteTally
from odradek.core.replica import fetcher, leader, view
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.follower import Follower
from odradek.core.replica.followers import Followers
from odradek.core.replica.leader import Leader
from odradek.core.replica.progress import Progress
from odradek.core.requests.fetch import general as fetch
from odradek.core.types import NO_EPOCH
from odradek.core.wire.fetch import EpochEndOffset, PartitionData
from odradek.sim.canaries.planted import Canary, Patch
from odradek.sim.plans.plan import ClientPlan, FaultPlan, Options, Plan, configured
from odradek.sim.world.randomness import between, chosen, stream


def always(result: Any) -> Any:
    """Return a function that ignores its arguments and returns `result`, to replace a check."""
    return lambda *_, **__: result


# The quorum --------------------------------------------------------------------------------------------------------


def _vote_not_persisted() -> list[Patch]:
    return [Patch(election_store.ElectionStore, "durable", property(always(result=True)))]


def _old_epochs_committed() -> list[Patch]:
    return [Patch(leading, "of_own_epoch", always(result=True))]


def _fetch_without_flush() -> list[Patch]:
    return [Patch(following, "flushed", always(result=True))]


def _leader_again() -> list[Patch]:
    original = voting.first_role

    def first_role(raft: Any, now: Any) -> Any:
        if raft.leader == raft.key.id and raft.is_voter:
            return quorum_leader.RaftLeader(raft.epoch, raft.log.end - 1, now, raft.limits.raft_observers)
        return original(raft, now)

    return [Patch(voting, "first_role", first_role)]


def _cut_below_the_high_watermark() -> list[Patch]:
    """Plant a bug: a follower truncates its log below its high watermark.

    Only a leader that has lost committed records causes such a truncation, and a correct quorum never elects one. So
    the patch also makes the leader sometimes report a wrong end offset. A follower that has the safeguard then halts.
    """
    original = leading._divergence

    def where(raft: Any, part: Any) -> Any:
        found = original(raft, part)
        if found is None and raft.high_watermark > 50 and part.fetch_offset % 7 == 0:
            found = PartitionData(high_watermark=raft.high_watermark, log_start_offset=raft.log.start, records=b"")
            found.diverging_epoch = EpochEndOffset(epoch=part.last_fetched_epoch, end_offset=part.fetch_offset // 2)
        return found

    return [Patch(following, "may_cut", always(result=True)), Patch(leading, "_divergence", where)]


def _votes_counted_twice() -> list[Patch]:
    """Plant a bug: votes are kept as a list instead of a set, so a candidate adds its own vote again each time it
    counts."""

    def count(self: Any, voter: Any, granted: bool) -> None:
        number = len(self.granted) + len(self.rejected)
        (self.granted if granted else self.rejected)[voter._replace(directory=number.to_bytes(16, "big"))] = None

    return [Patch(VoteTally, "count", count)]


def _no_check_quorum() -> list[Patch]:
    return [Patch(leading, "stale", always(result=False))]


def _active_before_caught_up() -> list[Patch]:
    return [Patch(leading, "may_announce", always(result=True))]


def _pre_vote_begins_an_epoch() -> list[Patch]:
    def become_prospective(self: Any, now: Any, out: Any) -> None:
        role = Prospective(self.random_timeout_at(now))
        self._become(role, ElectionState(self.epoch + 1), out)
        role.tally.count(self.my_voter_key(), True)

    return [Patch(Raft, "become_prospective", become_prospective)]


# Replicas ----------------------------------------------------------------------------------------------------------


def _cut_to_the_high_watermark() -> list[Patch]:
    original = Follower.start

    def start(self: Any, now: Any, out: Any, committed: int = 0) -> None:
        original(self, now, out, committed)
        self.truncate_to = self.high_watermark
        self._truncate(now, out)

    return [Patch(Follower, "start", start)]


def _requested_epoch_is_returned() -> list[Patch]:
    """Plant a bug: the leader responds with the requested leader epoch, even if its log has no record of that epoch.

    The controller also elects without a hand-over, as it does for brokers of 0.6.0. Otherwise logs hardly ever diverge.
    """

    def divergence(log: Any, offset: int, last_epoch: int) -> Any:
        if last_epoch == NO_EPOCH or offset < log.start:
            return None
        end = log.end_of_epoch(last_epoch)[1]
        return (last_epoch, end) if end < offset else None

    return [*_no_hand_overs(), *(Patch(owner, "divergence", divergence) for owner in (leader, fetch))]


def _no_hand_overs() -> list[Patch]:
    """Let the controller replace each leader at once."""

    def elect(changes: Any, topic: Any, number: int, successor: int) -> None:
        changes.elect(topic, number, successor, changes._view.image.live_brokers())

    return [
        Patch(moves, "is_awaited", always(result=False)),
        Patch(moves, "put_off", moves.force),
        Patch(partitions, "awaited_successors", always(())),
        Patch(partitions.PartitionChanges, "request_hand_over", elect),
    ]


def _fetches_of_any_epoch() -> list[Patch]:
    return [Patch(leader, "check_leader_epoch", lambda of, epoch: view.check_leader_epoch(of, NO_EPOCH))]


def _joins_before_the_epoch_began() -> list[Patch]:
    def belongs(self: Any, follower: Any, high_watermark: int) -> bool:
        return bool(follower.end >= high_watermark and self.context.may_join(follower.node, follower.broker_epoch))

    return [Patch(Followers, "_is_caught_up", belongs), Patch(Progress, "lags", always(result=False))]


def _high_watermark_before_the_cut() -> list[Patch]:
    original = Follower.on_response

    def on_response(self: Any, request: Any, data: Any, now: Any, out: Any) -> None:
        if data.diverging_epoch is not None:
            self.leader_high_watermark = data.high_watermark
            self.moved(out)
        original(self, request, data, now, out)

    return [Patch(Follower, "on_response", on_response)]


def _empty_epochs_stay() -> list[Patch]:
    """Plant a bug: truncation keeps a leader epoch that begins exactly at the new end of the log."""
    original = Epochs.cut_end
    return [Patch(Epochs, "cut_end", lambda self, end: original(self, end + 1))]


def _only_the_committed_isr_counts() -> list[Patch]:
    def update_awaited(self: Any, now: int) -> None:
        self.awaited = tuple([follower for follower in self.by_node.values() if follower.node in self.isr])

    return [Patch(Followers, "update_awaited", update_awaited)]


def _ineligible_replica_is_waited_for() -> list[Patch]:
    return [
        Patch(
            Followers,
            "_is_about_to_join",
            lambda self, follower, since: follower.accepts_records and follower.caught_up_at >= since,
        )
    ]


def _stale_responses_count() -> list[Patch]:
    return [Patch(Follower, "is_still_at", always(result=True)), Patch(fetcher, "was_sent_by", always(result=True))]


def _fenced_replicas_join() -> list[Patch]:
    """Plant a bug: the controller lets fenced replicas join the ISR. The leader's own check for fenced replicas is
    removed too."""
    return [Patch(in_sync, "_check_eligible", always(None)), Patch(ReplicaContext, "may_join", always(result=True))]


def no_comparison_of_logs() -> list[Patch]:
    """Let the metadata alone decide each election. The comparison of the logs would hide a wrong eligible replica."""
    init = partitions.PartitionChanges.__init__
    return [
        Patch(
            partitions.PartitionChanges, "__init__", lambda changes, view, **_: init(changes, view, has_compared=True)
        ),
        Patch(LogReports, "take", always(())),
        Patch(LogReports, "are_needed", always(result=False)),
        Patch(Follower, "_must_keep", always(result=False)),
    ]


def _last_replica_stands() -> list[Patch]:
    original = partitions.election_settings_of
    return [
        Patch(partitions, "election_settings_of", lambda *given: original(*given)._replace(synced=True)),
        *no_comparison_of_logs(),
    ]


def _small_isr_commits() -> list[Patch]:
    return [Patch(Leader, "_check_min_isr", always(None))]


def _coming_back_changes_nothing() -> list[Patch]:
    return [Patch(brokers, "_restart", always(None))]


# Conditions --------------------------------------------------------------------------------------------------------

WRITERS = ("plain", "idempotent", "consumer")


def _with_repeated_faults(plan: Plan, every_ms: int, **faults: Options) -> Plan:
    """Return the plan with its faults replaced by these, which hit a random node about every `every_ms`. A few clients
    write and read."""
    rng = stream(plan.seed, "restless")
    kept, at_ms = [], 3000
    while at_ms < plan.safety_ms - 2000:
        kind = chosen(rng, tuple(faults))
        options = {
            name: between(rng, *most) if isinstance(most, tuple) else most for name, most in faults[kind].items()
        }
        kept.append(FaultPlan(at_ms=at_ms, kind=kind, on=chosen(rng, plan.nodes).name, options=options))
        at_ms += between(rng, every_ms // 2, every_ms * 3 // 2)
    return attrs.evolve(
        plan, faults=tuple(kept), clients=tuple(client for client in plan.clients if client.kind in WRITERS)
    )


def _crash(loss_mode: Any) -> Options:
    return {"down_ms": (50, 2500), "pending": True, "lag_us": (0, 3000), "mood": loss_mode}


def _crashing(plan: Plan) -> Plan:
    """Change the plan so that nodes repeatedly crash or lose power, and restart."""
    return _with_repeated_faults(plan, 2500, kill=_crash(0), power=_crash((2, 9)))


def _partitioned(plan: Plan) -> Plan:
    """Change the plan so that one node at a time is isolated from the others, and some nodes are killed."""
    return _with_repeated_faults(plan, 5000, alone={"ms": (2500, 9000), "way": "both"}, kill=_crash(0))


def _settings(plan: Plan, **settings: str) -> Plan:
    """Apply these settings to every process of every node."""
    named = {name.replace("_", "."): value for name, value in settings.items()}
    return attrs.evolve(
        plan,
        nodes=tuple(
            attrs.evolve(node, lives=tuple(attrs.evolve(life, config={**life.config, **named}) for life in node.lives))
            for node in plan.nodes
        ),
    )


def _all_killed(plan: Plan) -> Plan:
    """Change the plan so that all nodes are killed at once, and restart immediately. Consumers send the leader epochs
    that they know."""
    down: Options = {"down_ms": 10, "pending": False, "lag_us": 0, "mood": 0}
    plan = _with_repeated_faults(plan, 60_000, kill=_crash(0))
    return attrs.evolve(
        plan,
        faults=tuple(
            FaultPlan(at_ms=at_ms, kind="kill", on=node.name, options=down)
            for at_ms in range(5000, plan.safety_ms - 3000, 4000)
            for node in plan.nodes
        ),
        clients=tuple(
            attrs.evolve(client, options={**client.options, "careful": True}) if client.kind == "consumer" else client
            for client in plan.clients
        ),
    )


def _slow_disks(plan: Plan) -> Plan:
    return attrs.evolve(_crashing(plan), disk={**plan.disk, "sync_us_max": 100_000})


def _stale_tails(plan: Plan) -> Plan:
    """Change the plan so that leaders are isolated from the other nodes but not from their clients, and keep appending
    after another leader is elected."""
    plan = _with_repeated_faults(plan, 8000, alone={"ms": (4000, 5000), "way": "both"})
    plan = _settings(plan, broker_session_timeout_ms="1500", broker_heartbeat_interval_ms="375")
    return attrs.evolve(
        plan,
        net={**plan.net, "cuts": False},
        clients=tuple(
            attrs.evolve(
                client,
                gap_ms=40,
                ops=20 * client.ops,
                options={**client.options, "acks": 1} if client.kind == "plain" else client.options,
            )
            for client in plan.clients
        ),
    )


def _behind(plan: Plan) -> Plan:
    """Change the plan so that one node restarts, and the others are killed briefly before it has caught up."""
    first, *others = (node.name for node in plan.nodes)
    away: Options = {"down_ms": 2500, "pending": False, "lag_us": 0, "mood": 0}
    faults = []
    for at_ms in range(4000, plan.safety_ms - 6000, 6000):
        faults.append(FaultPlan(at_ms=at_ms, kind="kill", on=first, options=away))
        faults += [
            FaultPlan(at_ms=at_ms + 2400, kind="kill", on=name, options={**away, "down_ms": 10}) for name in others
        ]
    return attrs.evolve(_with_repeated_faults(plan, 60_000, kill=_crash(0)), faults=tuple(faults))


def _cut_off_from_controller(plan: Plan) -> Plan:
    """Change the plan of a simulated run so that brokers are cut off from the controller, but continue to fetch from
    the other brokers."""
    plan = _with_repeated_faults(plan, 5000, part={"ms": (3000, 6000), "way": "both", "other": (0, 99)})
    return _settings(
        plan, broker_session_timeout_ms="1500", broker_heartbeat_interval_ms="375", replica_lag_time_max_ms="1000"
    )


def _coming_back(plan: Plan) -> Plan:
    """Change the plan of a simulated run so that replicas leave the ISR and join it again, over a slow network, while
    clients write."""
    plan = _with_repeated_faults(plan, 2000, kill={**_crash(0), "down_ms": (50, 500)})
    net = {**plan.net, "delay_us_max": 200_000, "cuts": False}
    clients = tuple(
        attrs.evolve(client, gap_ms=30, ops=10 * client.ops) for client in plan.clients if client.kind != "consumer"
    )
    return attrs.evolve(plan, tied=True, net=net, clients=clients)


def _leaving(plan: Plan) -> Plan:
    """Change the plan so that nodes shut down cleanly while clients write."""
    plan = _with_repeated_faults(plan, 2500, stop={})
    return attrs.evolve(
        plan, clients=tuple(attrs.evolve(client, gap_ms=30, ops=10 * client.ops) for client in plan.clients)
    )


def _moving_leadership(plan: Plan) -> Plan:
    """Leadership of every partition moves repeatedly while all nodes run.  Sometimes two nodes are disconnected, so
    logs diverge and some nodes learn late of a new leader.  All steps are checked against the specifications."""
    partitions = [[topic.name, topic.partitions] for topic in plan.topics]
    options: Options = {"topics": partitions, "elects": True}
    movers = [
        ClientPlan(name=f"t{n}", kind="mover", start_ms=2500, ops=10_000, gap_ms=20, options=options) for n in range(6)
    ]
    plan = _with_repeated_faults(plan, 3000, part={"ms": (500, 2500), "way": "both", "other": (0, 99)})
    plan = _settings(plan, broker_session_timeout_ms="6000", replica_lag_time_max_ms="6000")
    writers = [
        attrs.evolve(client, gap_ms=60, ops=10 * client.ops) for client in plan.clients if client.kind != "consumer"
    ]
    net = {**plan.net, "delay_us_max": 200_000, "cuts": False}
    return attrs.evolve(plan, tied=True, net=net, clients=(*writers, *movers))


def _tail_lost(plan: Plan) -> Plan:
    """Change the plan so that, while all replicas are in sync, one machine loses its unsynced data and the other nodes
    are killed at the same time.

    All restart soon, so that the first node leaves the ISR when the ISR is already too small. Topics have the
    durability `replicated`.
    """
    first, second, third = (node.name for node in plan.nodes)
    kept = []
    for at_ms in range(5000, plan.safety_ms - 7000, 7000):
        first, second, third = second, third, first  # The leader depends on the order of the replicas.
        cut: Options = {"down_ms": 400, "pending": False, "lag_us": 0, "mood": 1}
        kept.append(FaultPlan(at_ms=at_ms, kind="power", on=first, options=cut))
        for name, down_ms in ((second, 400), (third, 100)):
            down: Options = {"down_ms": down_ms, "pending": False, "lag_us": 0, "mood": 0}
            kept.append(FaultPlan(at_ms=at_ms, kind="kill", on=name, options=down))
    plan = attrs.evolve(
        _with_repeated_faults(plan, 60_000, kill=_crash(0)),
        faults=tuple(kept),
        topics=tuple(attrs.evolve(topic, config={**topic.config, "durability": "replicated"}) for topic in plan.topics),
    )
    return _settings(plan, broker_session_timeout_ms="1500", broker_heartbeat_interval_ms="375")


def _no_trash(plan: Plan) -> Plan:
    """Switch off the trash for truncated records in a plan with crashes. A planted truncation makes no copy, and that
    alone would fail the run before the checks of replication can."""
    return configured(_crashing(plan), {"log.set.aside.ms": "0"}, {})


def _crashing_and_tied(plan: Plan) -> Plan:
    """Change the plan of a simulated run so that nodes repeatedly crash and restart, and each step is checked against
    the TLA+ specifications."""
    return attrs.evolve(_crashing(plan), tied=True)


DIVERGED = (
    "CandidateCompleteness",
    "QuorumSuperset",
    "CommittedStable",
    "AckedSurvives",
    "LogEqualsModel",
    "OneLeaderPerEpoch",
    "HighWithinLog",
    "HwMonotone",
    "FlushedPrefixSurvives",
    "PositionStays",
    "LsoReachesHw",
    "TimeLookup",
)
"""The names of the simulator's checks that fail when committed records are lost, or differ between replicas."""

CLUSTER_CANARIES: tuple[Canary, ...] = (
    Canary(
        "Q1",
        "a vote is sent before it is durable",
        ("VotePersistedBeforeReply", "ElectionSafety"),
        _vote_not_persisted,
        _crashing,
        3,
    ),
    Canary(
        "Q2",
        "records of old epochs are committed by counting",
        ("NeverCommitOldEpochDirectly",),
        _old_epochs_committed,
        _all_killed,
        3,
    ),
    Canary("Q3", "voters fetch again before they have flushed", ("HwMajority",), _fetch_without_flush, _slow_disks, 3),
    Canary(
        "Q5",
        "a restarted leader leads in the same epoch",
        ("NotLeaderAfterRestartSameEpoch",),
        _leader_again,
        _crashing,
        3,
    ),
    Canary(
        "Q6",
        "a follower cuts what is committed when its leader asks for it",
        ("NoTruncateBelowHw",),
        _cut_below_the_high_watermark,
        nodes=3,
    ),
    Canary("Q7", "an isolated leader does not resign", ("StaleLeaderResigns",), _no_check_quorum, _partitioned, 3),
    Canary(
        "Q14",
        "a controller decides before it has caught up",
        ("ActiveOnlyAtLeo",),
        _active_before_caught_up,
        _crashing,
        3,
    ),
    Canary("Q19", "a vote is counted twice", ("ElectionSafety",), _votes_counted_twice, _crashing_and_tied, 3),
    Canary("Q20", "a pre-vote begins an epoch", ("PreVoteChangesNothing",), _pre_vote_begins_an_epoch, _crashing, 3),
    Canary("R1", "followers cut their logs to the high watermark", DIVERGED, _cut_to_the_high_watermark, _no_trash, 3),
    Canary(
        "R2",
        "a leader answers for an epoch that it has no record of",
        ("LogMatching", *DIVERGED),
        _requested_epoch_is_returned,
        _moving_leadership,
        3,
    ),
    Canary(
        "R3", "fetches of any epoch count", ("EpochMonotone", *DIVERGED), _fetches_of_any_epoch, _moving_leadership, 3
    ),
    Canary("R4", "a replica joins the ISR too early", DIVERGED, _joins_before_the_epoch_began, _behind, 3),
    Canary(
        "R8",
        "a follower accepts a high watermark before it has cut its log",
        DIVERGED,
        _high_watermark_before_the_cut,
        _stale_tails,
        3,
    ),
    Canary("R10", "empty epochs are not cut", ("TruncationTerminates",), _empty_epochs_stay, _moving_leadership, 3),
    Canary(
        "R12",
        "the high watermark waits for the committed ISR alone",
        ("QuorumSuperset", *DIVERGED),
        _only_the_committed_isr_counts,
        _coming_back,
        3,
    ),
    Canary(
        "R14",
        "a fenced replica joins the ISR",
        ("FencedNotInMultiIsr",),
        _fenced_replicas_join,
        _cut_off_from_controller,
        3,
    ),
    Canary("R16", "a replica that lost its tail is elected", DIVERGED, _last_replica_stands, _tail_lost, 3),
    Canary(
        "R18",
        "the high watermark waits for an ineligible replica",
        ("WriteResolved",),
        _ineligible_replica_is_waited_for,
        _leaving,
        3,
    ),
    Canary(
        "R19",
        "stale answers count",
        ("FencedByNewerEpoch", "TruncationTerminates", *DIVERGED),
        _stale_responses_count,
        _moving_leadership,
        3,
    ),
    Canary("R20", "a small ISR commits", ("NoLossBelowMinIsrFailures", *DIVERGED), _small_isr_commits, _crashing, 3),
    Canary(
        "R21",
        "a restarted broker stays leader",
        ("OneLeaderPerEpoch", "FencedNotInMultiIsr", *DIVERGED),
        _coming_back_changes_nothing,
        _all_killed,
        3,
    ),
)
