"""This module plants bugs of transactions, to test that the simulator finds them, and changes the plans of runs so that
they meet the conditions of each bug. `planted.py` explains the method.

Invariant: if clients can notice a bug, the runs that search for it are not checked against the TLA+ specifications.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import attrs

from odradek.core.connections.newest import NewestConnections
from odradek.core.coordinator.host import ShardHost
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.classic import commits as classic_commits
from odradek.core.features.groups.shard import commits
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.transactions import marker_sender, markers, rules
from odradek.core.features.transactions.schema import PREPARED, TxnState
from odradek.core.features.transactions.shard import TxnShard
from odradek.core.features.transactions.verification import TxnVerifications
from odradek.core.log.partition import checked
from odradek.core.log.partition.log import Log
from odradek.core.log.producers import producers
from odradek.core.log.producers.producer_txns import PartitionTxns
from odradek.core.requests.fetch import sessionless, tail
from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import TIED, Canary, Patch
from odradek.sim.checkers.atomicity import GROUP, INPUT
from odradek.sim.plans.plan import FaultPlan, Options, Plan, configured
from odradek.sim.workloads import transactions
from odradek.sim.world.faults import KINDS
from odradek.sim.world.randomness import between, chosen, stream


def _unverified() -> list[Patch]:
    def send_request(self: Any, verification: Any, now: Any, out: Any) -> None:
        if verification.adds_partitions:
            original(self, verification, now, out)
        else:
            verification.settle(dict.fromkeys(verification.pending, ErrorCode.NONE), out)

    original = TxnVerifications._send_request
    return [Patch(TxnVerifications, "_send_request", send_request)]


def _verified_too_early() -> list[Patch]:
    return [Patch(TxnVerifications, "marker_appended", lambda *_: None)]


def _repeated_marker_refused() -> list[Patch]:
    """Plant a bug: a partition refuses a repeated transaction marker. A second safeguard, that the coordinator treats
    this refusal as success, is removed too."""

    def check_marker(marker: Any, producer: Any) -> None:
        if producer is not None and marker.bumped and marker.epoch == producer.epoch:
            raise Refused(ErrorCode.INVALID_PRODUCER_EPOCH)
        producers.check_marker(marker, producer)

    return [Patch(markers, "check_marker", check_marker), Patch(marker_sender, "FINAL_RESULTS", (ErrorCode.NONE,))]


def _refused_state_kept() -> list[Patch]:
    """Plant a bug: the transaction coordinator keeps its state in memory although the log refused the record at once,
    or undid it later."""
    original = ShardHost.load

    def load(self: Any, now: Any, out: Any) -> None:
        if not (isinstance(self.shard, TxnShard) and self.shard.serving):
            original(self, now, out)

    return [Patch(TxnShard, "refused", lambda *_: None), Patch(ShardHost, "load", load)]


def _timeout_keeps_the_epoch() -> list[Patch]:
    return [Patch(rules, "fenced", lambda entry, *_: entry._replace(state=TxnState.PREPARE_ABORT))]


def _read_beyond_the_stable_offset() -> list[Patch]:
    """Plant a bug: a fetch that begins below the last stable offset reads on to the high watermark."""
    original = checked.read
    original_newest = tail.newest_batches

    def newest_batches(log: Log, requested: Any, end: int, since: int, reads_committed: bool) -> Any:
        return original_newest(log, requested, log.acked_end if reads_committed else end, since, reads_committed)

    return [
        Patch(checked, "read", lambda log, first, size, _, *more: original(log, first, size, log.acked_end, *more)),
        *(Patch(module, "newest_batches", newest_batches) for module in (tail, sessionless)),
    ]


def _offsets_of_any_generation() -> list[Patch]:
    return [Patch(classic_commits, "check_txn_commit", lambda *_: None)]


def _offsets_applied_late() -> list[Patch]:
    """Plant a bug: a transaction marker takes effect on the group only when the next offset commit arrives."""
    end_txn, commit = Shard.end_txn, Shard.commit
    late: dict[Shard, list[Any]] = {}

    def first(self: Any, request: Any, version: int, ticket: Any, now: Any, out: Any, producer: Any = None) -> None:
        for marker in late.pop(self, ()):
            end_txn(self, marker[0], marker[1], now, out)
        commit(self, request, version, ticket, now, out, producer)

    return [
        Patch(Shard, "end_txn", lambda self, *marker: late.setdefault(self, []).append(marker)),
        Patch(Shard, "commit", first),
    ]


def _unstable_offsets_served() -> list[Patch]:
    original = commits.fetch
    return [Patch(commits, "fetch", lambda offsets, request, _: original(offsets, request))]


def _lookup_beyond_the_stable_offset() -> list[Patch]:
    original = Log.by_time
    return [Patch(Log, "by_time", lambda log, timestamp, _: original(log, timestamp, log.acked_end))]


def _prepared_not_resumed() -> list[Patch]:
    def _open(self: Any, now: Any, out: Any) -> None:
        self.serving = True
        for txn_id, entry in self.entries.items():
            self._set_timer(txn_id, entry, now)

    return [Patch(TxnShard, "_open", _open)]


def _added_after_prepare() -> list[Patch]:
    original = rules.add

    def add(entry: Any, request: Any, wall: int, epoch_max: int) -> Any:
        if entry.state in PREPARED and not request.verify_only and not set(request.partitions) <= set(entry.partitions):
            return rules.TxnDecision(entry._replace(partitions=(*entry.partitions, *request.partitions)), rules.OK)
        return original(entry, request, wall, epoch_max)

    return [Patch(rules, "add", add)]


def _any_connection() -> list[Patch]:
    return [Patch(NewestConnections, "admits", lambda *_: True)]


def _aborts_not_in_snapshots() -> list[Patch]:
    return [Patch(PartitionTxns, "restore", lambda *_: None)]


# Conditions --------------------------------------------------------------------------------------------------------

CALM: Final[Options] = {"dies": 0.0, "stalls": 0.0, "delays": 0.0, "reuses": 0.0, "aborts": 0.3}
SAFETY_MS: Final = 12_000


def focused(
    plan: Plan, kinds: tuple[str, ...] = transactions.KINDS, fault: str = "", tied: bool = False, **options: Any
) -> Plan:
    """Return a short plan that has only busy clients of these `kinds`, with these `options`, and at most one kind of
    fault."""
    rng = stream(plan.seed, "focused")
    clients = [
        attrs.evolve(client, gap_ms=100, ops=10_000, options=client.options | CALM | options)
        for client in plan.clients
        if client.kind in kinds
    ]
    faults = []
    for at_ms in range(3000, SAFETY_MS, 1000) if fault else ():
        drawn = KINDS[fault].draw(rng) | {"down_ms": 50}
        faults.append(
            FaultPlan(at_ms=at_ms + between(rng, 0, 500), kind=fault, on=chosen(rng, plan.nodes).name, options=drawn)
        )
    return attrs.evolve(
        plan,
        safety_ms=SAFETY_MS,
        liveness_ms=30_000,
        topics=tuple(topic for topic in plan.topics if topic.name in transactions.TOPICS),
        clients=tuple(clients),
        faults=tuple(faults),
        net=plan.net | {"delay_us_max": 5000, "cuts": False},
        dead=(),
        tied=tied,
    )


def _racing(plan: Plan) -> Plan:
    """Change the plan so that batches arrive while their transactions are being aborted. One message may be delayed for
    longer than a whole abort takes."""
    plan = focused(
        plan, ("source",), tied=True, dialect="v1", delays=1.0, delayed="Produce", delivers=1.0, gives_up=1.0
    )
    plan = configured(plan, {"transaction.state.log.replication.factor": "1"}, {})
    disk = plan.disk | {"append_us_max": 50, "sync_us_max": 200}
    return attrs.evolve(plan, net=plan.net | {"delay_us_max": 100_000}, disk=disk, safety_ms=60_000)


def _evicted(plan: Plan) -> Plan:
    """Change the plan so that the "copier" clients, which consume and produce in transactions, stall for longer than
    their session timeout, but for less than their transaction timeout."""
    topics = [[topic.name, topic.partitions] for topic in plan.topics if topic.name == INPUT]
    group: Options = {"group": GROUP, "instance": "", "session_ms": 500, "rebalance_ms": 500, "vanish": 0.0}
    plan = focused(
        plan, ("source", "copier"), dialect="v2", timeout_ms=2000, aborts=0.0, stalls=0.15, topics=topics, **group
    )
    clients = tuple(attrs.evolve(client, options=client.options | {"id": client.name}) for client in plan.clients)
    return attrs.evolve(plan, clients=clients, safety_ms=30_000)


def _with(*kinds: str, **options: Any) -> Callable[[Plan], Plan]:
    return partial(focused, kinds=("source", *kinds), **options)


READ: Final = ("ReadCommitted",)
TORN: Final = ("AtomicAcrossPartitions", *READ)
STUCK: Final = ("TxnCompletes", "EveryoneFinishes")

_bug = partial(Canary, workloads=("transactions",))

TXN_CANARIES: Final = (
    _bug(
        "T1",
        "a batch is not verified with the coordinator",
        ("LsoReachesHw", *READ),
        _unverified,
        _with("observer", dialect="v1", delays=0.3, delayed="Produce", delivers=0.4, gives_up=1.0),
    ),
    _bug("T2", "a verification is used after a marker", (TIED,), _verified_too_early, _racing, 3),
    _bug("T3", "a repeated marker is refused", STUCK, _repeated_marker_refused, _with(fault="kill", dialect="v2")),
    _bug(
        "T6",
        "a state stays although the log refused it",
        ("StateEqualsReplay",),
        _refused_state_kept,
        _with(fault="full", tied=True),
    ),
    _bug("T7", "a timeout does not raise the epoch", TORN, _timeout_keeps_the_epoch, _with(stalls=0.1, timeout_ms=500)),
    _bug(
        "T9", "records above the last stable offset are served", READ, _read_beyond_the_stable_offset, _with("observer")
    ),
    _bug(
        "T10",
        "a zombie commits offsets",
        ("FencedByGeneration", "StableReadHasNoPending", "ExactlyOnce"),
        _offsets_of_any_generation,
        _evicted,
    ),
    _bug(
        "T12",
        "a marker is acknowledged before its offsets are visible",
        ("MaterializedBeforeMarkerAck", "StableReadHasNoPending"),
        _offsets_applied_late,
        _with("copier", tied=True),
    ),
    _bug(
        "T14",
        "unstable offsets are served",
        ("StableReadHasNoPending", "ExactlyOnce"),
        _unstable_offsets_served,
        _with("copier", "observer", stalls=0.5, stall_ms=400, timeout_ms=9000, aborts=0.0),
    ),
    _bug(
        "T16",
        "a lookup by time passes the last stable offset",
        READ,
        _lookup_beyond_the_stable_offset,
        _with("observer", stalls=0.5, stall_ms=800, timeout_ms=9000, aborts=0.0),
    ),
    _bug("T17", "a new coordinator does not send the markers", STUCK, _prepared_not_resumed, _with(fault="kill")),
    _bug("T18", "a partition is added after the decision", (TIED,), _added_after_prepare, _with(tied=True)),
    _bug(
        "T19",
        "a late EndTxn ends the next transaction",
        TORN,
        _any_connection,
        _with("observer", dialect="v1", delays=0.3, delayed="EndTxn"),
    ),
    _bug(
        "T20",
        "a snapshot lacks the aborted transactions",
        READ,
        _aborts_not_in_snapshots,
        _with("observer", fault="stop"),
    ),
    _bug(
        "T23",
        "a batch that waits for the coordinator is forgotten",
        ("RequestAnswered",),
        list,
        partial(focused, kinds=()),
        edit=Edit(TxnVerifications.__module__, "self._by_conn.setdefault(conn, deque()).append(verification)", "pass"),
    ),
    _bug(
        "T24",
        "a batch is taken for a retry of an aborted one",
        TORN,
        list,
        _with("observer", dialect="v1", reuses=0.3),
        edit=Edit(producers.__name__, "if header.is_transactional and (", "if seen.last_sequence != last and ("),
    ),
)
