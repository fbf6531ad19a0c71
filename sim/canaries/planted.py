"""This module defines canaries: bugs that are planted on purpose, to show that the simulator finds them. Each removes
one safeguard from the core by replacing a function in this process.

This file also has the bugs of a single node; `clusters.py` has those that need several nodes, and `hunt.py` searches
for them. An id is only a short name for `sim canaries --only`. Each canary says what goes wrong, and which rules must
notice it.

Invariant: nothing here is reachable from production code, and `planted` restores everything.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any, NamedTuple

import attrs

from odradek.core.effects import Replace
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.classic import commits, joining, rebalance, syncing
from odradek.core.features.groups.context.shard_context import SESSION, Timer
from odradek.core.features.groups.shard import expiry
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.log import store
from odradek.core.log.commit.commit import Committer
from odradek.core.log.files import marker
from odradek.core.log.files.marker import MARKER
from odradek.core.log.journal.rounds import FileSynced, FlushedBehind, FrameSynced
from odradek.core.log.partition import reader, retention
from odradek.core.log.partition.log import Log
from odradek.core.log.producers import producers
from odradek.core.log.producers.producers import Producers
from odradek.core.log.recovery import recovery, scanner
from odradek.core.log.recovery.scanner import Scanner
from odradek.core.log.segments.epochs import Epochs
from odradek.core.log.store import Store
from odradek.core.records import validate
from odradek.sim.build import NEEDS_SOURCE, is_compiled
from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.plans.plan import FaultPlan, Options, Plan, configured


class Patch(NamedTuple):
    """This is a temporary replacement of the attribute `name` of `owner` with `value`."""

    owner: Any
    name: str
    value: Any


def as_drawn(plan: Plan) -> Plan:
    """Return the randomly generated plan of a simulated run unchanged. This is the default of `Canary.shape`."""
    return plan


class Canary(NamedTuple):
    """This is one planted bug, with the conditions under which it is hunted."""

    id: str
    bug: str
    rules: tuple[str, ...]
    """The checks that may find the bug. It is empty for a harmless change, which must not be reported."""
    plant: Callable[[], list[Patch]]
    shape: Callable[[Plan], Plan] = as_drawn
    """A function that changes the randomly generated plan of a simulated run, so that the run meets the conditions of
    the bug more often."""
    nodes: int = 1
    """The number of nodes in the drawn plan."""
    workloads: tuple[str, ...] = ()
    """The names of optional workloads whose clients are added to the plan of a run, before the function `shape` changes
    that plan."""
    edit: Edit | None = None
    """A change of the source, beside the patches of `plant`."""


@contextmanager
def planted(canary: Canary) -> Iterator[None]:
    """Plant the bug in this process for the duration of the block."""
    assert not is_compiled(), NEEDS_SOURCE
    patches = canary.plant()
    before = [patch.owner.__dict__[patch.name] for patch in patches]
    for patch in patches:
        setattr(patch.owner, patch.name, patch.value)
    try:
        with nullcontext() if canary.edit is None else edited(canary.edit.module, canary.edit.source()):
            yield
    finally:
        for patch, value in zip(patches, before, strict=True):
            setattr(patch.owner, patch.name, value)


# Storage -----------------------------------------------------------------------------------------------------------


class _Newest(int):
    """A journal number that compares equal to any other. A planted bug uses it to defeat the check that a
    clean-shutdown marker belongs to the newest journal."""

    def __eq__(self, other: object) -> bool:
        return True

    def __hash__(self) -> int:
        return 0


def _clean_mark_stays() -> list[Patch]:
    """Plant a bug: recovery neither removes the clean-shutdown marker before it loads the logs, nor checks that the
    marker belongs to the newest journal."""
    original, original_read = recovery.open_directory, marker.read_marker

    def open_directory(*arguments: Any) -> Any:
        script = original(*arguments)
        values = None
        while True:
            try:
                effects = script.send(values) if values is not None else next(script)
            except StopIteration as stop:
                return stop.value
            taken_down = [isinstance(effect, Replace) and effect.file == MARKER for effect in effects]
            values = [None] if all(taken_down) else (yield effects)

    def read_marker(data: Any) -> Any:
        found = original_read(data)
        return None if found is None else (_Newest(found[0]), found[1])

    return [Patch(store, "open_directory", open_directory), Patch(recovery, "read_marker", read_marker)]


def _unsynced_state_trusted() -> list[Patch]:
    """Plant a bug: recovery trusts a snapshot of producers, epochs and end offsets although its records were never
    synced."""

    def _newest_usable_state(self: Any) -> Any:
        return self.replayed.states[-1] if self.replayed.states else None

    return [Patch(Scanner, "_newest_usable_state", _newest_usable_state)]


def _epoch_zero_skipped() -> list[Patch]:
    original = Scanner._finish

    def _finish(self: Any) -> None:
        original(self)
        self.log.epochs = Epochs(tuple(pair for pair in self.log.epochs.entries if pair[0] > 0))

    return [Patch(Scanner, "_finish", _finish)]


def _failed_sync_ignored() -> list[Patch]:
    """Plant a bug: a failed sync counts as successful, as when an fsync is retried and returns 0."""
    original = Store.failed

    def failed(self: Any, token: Any, why: str, now: Any, out: Any) -> None:
        if isinstance(token, FileSynced | FrameSynced | FlushedBehind):
            self.done(token, None, now, out)
        else:
            original(self, token, why, now, out)

    return [Patch(Store, "failed", failed)]


def _retention_unbounded() -> list[Patch]:
    original = retention._expired_until
    return [
        Patch(retention, "_expired_until", lambda log, now, high_watermark, *more: original(log, now, log.end, *more))
    ]


def _crc_not_checked() -> list[Patch]:
    return [Patch(scanner, "check_crc", lambda data: True)]


def _promised_before_sync() -> list[Patch]:
    return [Patch(Log, "acked_end", property(lambda self: self.written))]


def _death_survived() -> list[Patch]:
    """Plant a bug: the data directory stays in use after a failed write."""
    return [Patch(Committer, "die", lambda self, why, out: None)]


# Producers ---------------------------------------------------------------------------------------------------------


def _producers_not_replayed() -> list[Patch]:
    return [Patch(Producers, "replay", lambda self, *args, **more: None)]


def _without_extend() -> Patch:
    """Let every batch pass `producers.check` and `producers.after`, so that a patch of these applies to all batches."""
    return Patch(Producers, "extend", lambda self, *args: False)


def _short_memory() -> list[Patch]:
    return [Patch(producers, "BATCHES_KEPT", 2), _without_extend()]


def _no_wrap() -> list[Patch]:
    original = producers.check

    def check(header: Any, producer: Any) -> Any:
        duplicate = original(header, producer)
        continues = duplicate is None and producer is not None and producer.epoch == header.producer_epoch
        if continues and producer.batches and 0 <= header.base_sequence < producer.batches[-1].first_sequence:
            raise Refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
        return duplicate

    return [Patch(producers, "check", check), _without_extend()]


def _any_epoch() -> list[Patch]:
    original = producers.check

    def check(header: Any, producer: Any) -> Any:
        return None if producer is not None and header.producer_epoch < producer.epoch else original(header, producer)

    return [Patch(producers, "check", check)]


def _any_attributes() -> list[Patch]:
    return [Patch(validate, "_refuse_attributes", lambda header: None)]


# Groups ------------------------------------------------------------------------------------------------------------


def _commit_of_any_generation() -> list[Patch]:
    def check_commit(t: Any, group: Any, request: Any) -> None:
        if request.generation_id_or_member_epoch >= 0:
            joining.check_member(group, request.member_id, request.group_instance_id)

    return [Patch(commits, "check_commit", check_commit)]


def _no_sync_timer() -> list[Patch]:
    return [Patch(rebalance, "sync_timeout_expired", lambda t, group: None)]


def _short_sessions() -> list[Patch]:
    def restart_session(t: Any, group: Any, member: Any) -> None:
        t.arm(Timer(SESSION, group.id, member.id), member.session_timeout_ms // 4)

    return [Patch(owner, "restart_session", restart_session) for owner in (rebalance, syncing, commits)]


def _forgotten_early() -> list[Patch]:
    original = expiry._is_due

    def is_over(ctx: Any, group: Any, value: Any) -> bool:
        kept_ms = value.expire_timestamp - value.commit_timestamp
        early = value.expire_timestamp >= 0 and ctx.now.wall >= value.commit_timestamp + kept_ms // 4
        return early or original(ctx, group, value)

    return [Patch(expiry, "_is_due", is_over)]


def _served_while_loading() -> list[Patch]:
    return [Patch(Shard, "_check_serving", lambda self: None)]


def _instance_not_fenced() -> list[Patch]:
    original = joining.check_member

    def check_member(group: Any, member_id: str, instance_id: str | None) -> Any:
        current = group.static_members.get(instance_id) if instance_id is not None else None
        if current is None:
            return original(group, member_id, instance_id)
        member = group.members.get(current)
        if member is None:
            raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
        return member

    return [Patch(owner, "check_member", check_member) for owner in (joining, syncing, commits)]


# Harmless changes --------------------------------------------------------------------------------------------------


def _fewer_windows() -> list[Patch]:
    return [Patch(reader, "WINDOWS_KEPT", 1)]


def _longer_memory() -> list[Patch]:
    """Patch in a harmless change: one more function call for each batch of a producer. Behaviour stays the same, so no
    check may fail."""
    original = producers.after

    def after(header: Any, last_offset: int, producer: Any) -> Any:
        return original(header, last_offset, producer)

    return [Patch(producers, "after", after), _without_extend()]


def _sweeps_twice() -> list[Patch]:
    """Patch in a harmless change: retention processes every log twice in a row."""
    original = Log.retain

    def retain(log: Any, now: Any, high_watermark: int, out: Any) -> None:
        original(log, now, high_watermark, out)
        original(log, now, high_watermark, out)

    return [Patch(Log, "retain", retain)]


# Conditions --------------------------------------------------------------------------------------------------------

ENDINGS = ("kill", "power", "remount", "stop", "write_eio", "fsync_fail", "emfile", "full")
"""Faults that restart a process."""


def _repeating(plan: Plan, every_ms: int, *faults: tuple[int, str, Options]) -> Plan:
    """Repeat these faults for the whole run, each after its delay in milliseconds.  No other fault ends a process."""
    kept = [fault for fault in plan.faults if fault.kind not in ENDINGS]
    for begin in range(4000, plan.safety_ms - every_ms, every_ms):
        at_ms = begin
        for after_ms, kind, options in faults:
            at_ms += after_ms
            kept.append(FaultPlan(at_ms=at_ms, kind=kind, on=plan.nodes[0].name, options=options))
    return attrs.evolve(plan, faults=tuple(sorted(kept, key=lambda fault: (fault.at_ms, fault.kind))))


def _crash(loss_mode: int) -> Options:
    """Return the options of a crash in the middle of a write. `Disk.power` explains `loss_mode`."""
    return {"down_ms": 100, "pending": True, "lag_us": 300, "mood": loss_mode}


def _stopped_then_cut(plan: Plan) -> Plan:
    """Change the plan so that the node repeatedly shuts down cleanly, and loses power after its restart."""
    return _repeating(plan, 6000, (0, "stop", {}), (3500, "power", _crash(5)))


def _busy_journal(plan: Plan) -> Plan:
    """The journal rolls often, the disk is slow and loses all unsynced data at a power cut, and clients retry soon."""
    cut = {"down_ms": 50, "pending": True, "lag_us": 50_000, "mood": 1}
    plan = _repeating(plan, 3000, (0, "power", cut))
    lives = tuple(
        attrs.evolve(life, limits={**life.limits, "journal_bytes_max": 4096, "direct_sync_files": 0})
        for life in plan.nodes[0].lives
    )
    return attrs.evolve(
        plan,
        tied=True,
        clients=tuple(attrs.evolve(client, options={**client.options, "patience_ms": 700}) for client in plan.clients),
        nodes=(attrs.evolve(plan.nodes[0], lives=lives),),
        disk={**plan.disk, "sync_us_max": 1_000_000},
        topics=tuple(
            attrs.evolve(topic, config={**topic.config, "durability": "replicated"}) if topic.name != "firm" else topic
            for topic in plan.topics
        ),
    )


def _tiny_retention(plan: Plan) -> Plan:
    """Change the plan so that retention constantly deletes all it can, and the disk syncs slowly. The offsets that are
    durably recorded then lag behind the log."""
    lives = tuple(
        attrs.evolve(life, config={**life.config, "log.retention.check.interval.ms": "50"})
        for life in plan.nodes[0].lives
    )
    small = {"retention.bytes": "1", "segment.bytes": "1024"}
    clients = tuple(
        attrs.evolve(client, options={**client.options, "pad_max": min(120, client.options["pad_max"])})
        if "pad_max" in client.options
        else client
        for client in plan.clients
    )
    return attrs.evolve(
        plan,
        clients=clients,
        nodes=(attrs.evolve(plan.nodes[0], lives=lives),),
        disk={**plan.disk, "sync_us_max": 1_000_000},
        topics=tuple(
            attrs.evolve(topic, config={**topic.config, **small}) if topic.name == "brief" else topic
            for topic in plan.topics
        ),
    )


def _slow_loading(plan: Plan) -> Plan:
    """Change the plan so that the disk is slow and reads are small, so that a coordinator takes a while to load."""
    lives = tuple(
        attrs.evolve(life, limits={**life.limits, "recovery_read_bytes": 4096}) for life in plan.nodes[0].lives
    )
    return attrs.evolve(
        plan, nodes=(attrs.evolve(plan.nodes[0], lives=lives),), disk={**plan.disk, "append_us_max": 400_000}
    )


def _with_twin(plan: Plan) -> Plan:
    """Give two members the same instance id."""
    members = [client for client in plan.clients if client.kind == "member"]
    twins = {client.name: client for client in members[:2]}
    return attrs.evolve(
        plan,
        clients=tuple(
            attrs.evolve(client, options={**client.options, "instance": "s0"}) if client.name in twins else client
            for client in plan.clients
        ),
    )


def _static(plan: Plan) -> Plan:
    """All members are static.  They stop and restart, and the group waits only briefly for them to rejoin."""
    hasty = {"session_ms": 6000, "rebalance_ms": 1000, "leaves": 6}
    return attrs.evolve(
        plan,
        clients=tuple(
            attrs.evolve(client, gap_ms=900, options={**client.options, **hasty, "instance": f"s-{client.name}"})
            if client.kind == "member"
            else client
            for client in plan.clients
        ),
    )


def _silent_member(plan: Plan) -> Plan:
    """Change the plan of a simulated run so that some group members send JoinGroup but never SyncGroup. No fault
    restarts the coordinator, so it runs long enough to time them out."""
    return attrs.evolve(
        plan,
        faults=tuple(fault for fault in plan.faults if fault.kind not in ENDINGS),
        clients=tuple(
            attrs.evolve(client, options={**client.options, "vanish": 0.1}) if client.kind == "member" else client
            for client in plan.clients
        ),
    )


def _near_the_wrap(plan: Plan) -> Plan:
    return attrs.evolve(
        plan,
        clients=tuple(
            attrs.evolve(client, options={**client.options, "first_sequence": (1 << 31) - 50})
            if client.kind == "idempotent"
            else client
            for client in plan.clients
        ),
    )


def _impatient(plan: Plan) -> Plan:
    """Change the plan of a simulated run so that idempotent producers often abandon a batch at its first failure, and
    continue in the next epoch."""
    return attrs.evolve(
        plan,
        clients=tuple(
            attrs.evolve(client, options={**client.options, "gives_up": 0.5}) if client.kind == "idempotent" else client
            for client in plan.clients
        ),
    )


def _restated_in_part() -> list[Patch]:
    original = Shard.restate
    return [Patch(Shard, "restate", lambda self, first, budget: (original(self, first, budget)[0], True))]


def _often_restated(plan: Plan) -> Plan:
    return configured(plan, {}, {"shard_history_min": 5, "shard_work_per_step": 2})


def _steady_clocks(plan: Plan) -> Plan:
    """Change the plan so that no clock jumps and no process restarts. The retention time of a committed offset is then
    known, and the coordinator runs long enough to expire offsets."""
    return attrs.evolve(
        plan,
        faults=tuple(fault for fault in plan.faults if fault.kind not in (*ENDINGS, "skew")),
        clients=tuple(
            attrs.evolve(client, options={**client.options, "steady": True}) if client.kind == "committer" else client
            for client in plan.clients
        ),
    )


FLUSHED = "FlushedPrefixSurvives"
REPLAYED = "StateEqualsReplayOfLog"
LOST = (
    FLUSHED,
    "AckedSurvives",
    "RecoveredIsPrefix",
    "LogEqualsModel",
    "HwMonotone",
    "NeverWrongData",
    "PositionStays",
)

TIED = "StepAllowed"
"""The name of the check that fails if no action of the TLA+ specification allows a node's step, or its state after a
crash. It is stricter than any check of a single named invariant."""

SINGLE_NODE_CANARIES: tuple[Canary, ...] = (
    Canary(
        "S1",
        "a crash during load is taken for a clean stop",
        (*LOST, REPLAYED, "EpochCacheMatchesLog"),
        _clean_mark_stays,
        _stopped_then_cut,
    ),
    Canary(
        "S2",
        "an unsynced snapshot is trusted",
        (*LOST, REPLAYED, "EpochCacheMatchesLog"),
        _unsynced_state_trusted,
        _busy_journal,
    ),
    Canary("S3", "epoch 0 is skipped in recovery", ("EpochCacheMatchesLog",), _epoch_zero_skipped),
    Canary("S4", "a failed sync counts as done", ("NoAppendAfterIoError", *LOST), _failed_sync_ignored),
    Canary("S4b", "a directory is still used after a failed write", ("NoAppendAfterIoError", *LOST), _death_survived),
    Canary("S5", "retention passes the high watermark", ("LogStartWithinHw",), _retention_unbounded, _tiny_retention),
    Canary("S8", "a torn batch is accepted at recovery", LOST, _crc_not_checked),
    Canary("S9", "acknowledged before it is synced", LOST, _promised_before_sync),
    Canary("I1", "producers are not rebuilt at recovery", (REPLAYED, "NoDuplicate", "NoGap"), _producers_not_replayed),
    Canary("I2", "two batches of a producer are remembered", (REPLAYED, "NoDuplicate", "NoGap"), _short_memory),
    Canary("I2b", "sequences do not wrap", (REPLAYED, "NoGap", "RetryIsAnswered"), _no_wrap, _near_the_wrap),
    Canary("I3", "a batch of an old epoch is accepted", ("EpochFence", "NoGap"), _any_epoch, _impatient),
    Canary("I4", "clients may write control records", ("OnlyWhatClientsMayWrite", "Phantom"), _any_attributes),
    Canary(
        "G6",
        "a commit of an old generation is accepted",
        ("CommitFencedByGen", "zombie-commit"),
        _commit_of_any_generation,
        _static,
    ),
    Canary(
        "G7",
        "no timeout for a member that never syncs",
        ("RebalanceCompletes",),
        _no_sync_timer,
        _silent_member,
    ),
    Canary(
        "G9",
        "offsets are served while they are loaded",
        ("OffsetReadNotOlderThanAcked",),
        _served_while_loading,
        _slow_loading,
    ),
    Canary(
        "G10",
        "two static members under one name",
        ("StaticIdUnique", "NoDoubleOwnership"),
        _instance_not_fenced,
        _with_twin,
    ),
    Canary("G11", "a member is removed before its session is over", ("EvictedForAReason",), _short_sessions),
    Canary("G12", "offsets are forgotten too early", ("CommittedOffsetKept",), _forgotten_early, _steady_clocks),
    Canary(
        "G13",
        "a restatement ends after its first slice",
        ("CheckpointSuffices", REPLAYED),
        _restated_in_part,
        _often_restated,
    ),
    Canary("null-windows", "one probed stretch is remembered, not four", (), _fewer_windows),
    Canary("null-frame", "a call more for each producer's batch", (), _longer_memory),
    Canary("null-sweeps", "retention looks twice", (), _sweeps_twice),
)
