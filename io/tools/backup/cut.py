"""This module finds the cut at which a backup ends: an end for each log, and the offsets of the groups, such that each
transaction is in it wholly or not at all.

Nothing in the logs pairs a commit marker with its siblings in other partitions. So an attempt looks for a moment in
which no commit is under way. When the bulk of the logs is copied, it reads in five round trips:

1. the ends of the logs,
2. which producers are committing (state PrepareCommit), and which groups exist,
3. the offsets of the groups (`groups.py`),
4. which producers are committing, which partitions are new, and the ends of the compacted logs,
5. the ends of all logs again.

Then it reads the tails of the logs up to those ends (`tail.py`). A commit that has begun before step 1 is found by
step 2, or else is complete. One that begins later, and has reached the offsets or a log, is found by step 4 or leaves a
marker between the ends of the steps 1 and 5.

The cut of a log is its end in step 5, and that of a compacted log its end in step 4. A program without transactions
writes its records first, and then its position, to a group or a compacted topic. So no position is ahead of the cut.

Odradek can hold commits during the five steps, for up to `HOLD_MS`. The check does not rely on that, so it is the same
for every broker, and a fail-over needs no logic.

Invariant: a cut without an `obstacle` splits no transaction that has written to a saved log.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import BinaryIO, NamedTuple

from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.security.acl import Operation
from odradek.core.wire.transactions import ListTransactionsRequest
from odradek.io.base.reporting import Reporter
from odradek.io.base.runtime import monotonic, time
from odradek.io.base.text import shown
from odradek.io.client import Client, Cluster, TopicPartition
from odradek.io.client.admin.acls import rights_on_cluster
from odradek.io.client.admin.txns import TransactionListing, describe_transactions, listing_of, may_describe_all_ids
from odradek.io.client.errors import ClientError, Unreachable
from odradek.io.client.retries import Results
from odradek.io.client.tasks import both, sleep, together
from odradek.io.tools.backup.copying import read_logs
from odradek.io.tools.backup.groups import GroupReader, GroupReading
from odradek.io.tools.backup.plan import Plan
from odradek.io.tools.backup.tail import Tail
from odradek.io.tools.destructive.steps import named

PREPARE_COMMIT = "PrepareCommit"
HOLD_MS = 2000
DRAIN_S_FIRST = 0.05
DRAIN_S_MAX = 0.4
"""The commits that are under way when a hold begins get this long to end. The time doubles with each hold."""
STUCK_S = 1.0
"""A commit that takes longer than this is reported as stuck."""

BUSY = "transactions are committed without a pause"
NOT_PERMITTED = "this user needs DESCRIBE on the transactional ids to see how the open transactions stand"


class Cut(NamedTuple):
    """The result of one attempt."""

    at_ms: int
    groups: GroupReading
    tails: Mapping[TopicPartition, Tail]
    obstacle: str
    """Why the cut may be inconsistent; "" if it is consistent."""
    is_busy: bool
    """Whether the obstacle is a commit that was under way."""


class _Commits(NamedTuple):
    """What the coordinators report about the commits that are under way."""

    ids: dict[int, str]
    """The transactional id of each committing producer, by producer id."""
    innocent: frozenset[int] | None
    """None unless producers are committing whose ids are hidden. Then the producers that are not among those."""
    outage: str
    """Why a coordinator is missing from the report; "" if none is."""
    may_hide: bool
    """Whether a broker may have left out ids without reporting that."""

    def involve(self, writers: set[int]) -> bool:
        return not writers.isdisjoint(self.ids) or (self.innocent is not None and not writers <= self.innocent)


class _Readings(NamedTuple):
    """What the five steps have read."""

    quiet_from: dict[TopicPartition, int]
    """The ends of the logs in step 1."""
    before: _Commits
    groups: GroupReading
    after: _Commits
    compacted_ends: dict[TopicPartition, int]
    ends: dict[TopicPartition, int]


class CutFinder:
    """The attempts of one backup to find its cut. The methods raise `ClientError`, `Failed` and OSError."""

    def __init__(self, client: Client, plan: Plan, groups: GroupReader, reporter: Reporter) -> None:
        self._client = client
        self._plan = plan
        self._groups = groups
        self._reporter = reporter
        self._nodes: list[int] = []
        self._next_hold_at = 0.0
        self._drain_s = DRAIN_S_FIRST
        self._held_s = 0.0
        """For how long the latest attempt has needed the hold."""
        self._hidable_writers: frozenset[int] = frozenset()
        """The producers of the saved logs, if this user may not see their transactional ids."""
        self.unreachable: dict[int, ClientError] = {}
        """The brokers that have not responded in the latest attempt. Each request to a hung one costs a timeout."""

    def attempt(self, spool: BinaryIO, *, holds_commits: bool) -> Cut:
        """Read a cut, and check it. The tails keep their batches in `spool`."""
        plan = self._plan
        self.unreachable = {}
        cluster = self._client.metadata([TRANSACTIONS_TOPIC, OFFSETS_TOPIC])
        self._nodes = sorted(cluster.nodes)
        self._hidable_writers = frozenset(() if not plan.writers or self._may_describe_all_ids else plan.writers)
        read = self._read_in_hold(cluster) if holds_commits else self._read(cluster, plan.read_ends(plan.readable))
        quiet_from, before, groups, after, compacted_ends, ends = read
        at_ms = int(time() * 1000)
        # Any commit marker in a new partition may have been written during the cut.
        tails = {
            at: Tail(at, plan.copies[at], range(quiet_from.get(at, 0), end), compacted_ends.get(at, end), spool)
            for at, end in ends.items()
        }
        for fetched in read_logs(self._client, tails, self._reporter, committed=False):
            for tail, batches in fetched:
                tail.accept(batches)
        writers = plan.writers
        if any(tail.has_commit_in_cut for tail in tails.values()) or before.involve(writers) or after.involve(writers):
            return Cut(at_ms, groups, tails, BUSY, is_busy=True)
        obstacle = self._lost_data(tails, groups)
        if writers and not obstacle:
            obstacle = self._doubt(_coordinators(cluster), before, after, tails, groups)
        return Cut(at_ms, groups, tails, obstacle, is_busy=False)

    def _read_in_hold(self, cluster: Cluster) -> _Readings:
        """Take the five steps while the brokers hold commits."""

        def read_ends_when_drained() -> dict[TopicPartition, int]:
            sleep(self._drain_s)
            return self._plan.read_ends(self._plan.readable)

        sleep(max(0.0, self._next_hold_at - monotonic()))
        began_at = monotonic()
        try:
            # Step 1 does not wait for the response to the hold, which would cost a round trip.
            _, quiet_from = both(partial(self._hold, HOLD_MS), read_ends_when_drained)
            return self._read(cluster, quiet_from)
        finally:
            self._held_s = monotonic() - began_at
            self._hold(0)
            self._drain_s = min(2 * self._drain_s, DRAIN_S_MAX)
            # A broker ignores a new hold until commits have passed for as long as the last one took.
            self._next_hold_at = monotonic() + min(self._held_s, HOLD_MS / 1000)

    def _read(self, cluster: Cluster, quiet_from: dict[TopicPartition, int]) -> _Readings:
        """Take the steps 2 to 5."""
        plan = self._plan

        def read_compacted_ends(known: Collection[TopicPartition] = ()) -> dict[TopicPartition, int]:
            return plan.read_ends(at for at in plan.readable if plan.topics[at.topic].is_compacted and at not in known)

        before, groups = both(self._commits, lambda: self._groups.list_groups(cluster))
        is_blind = bool(before.outage) or before.may_hide or -1 in _coordinators(cluster)
        self._groups.read_in_cut(groups, checks_stability=is_blind)
        after, compacted_ends = both(lambda: both(self._commits, plan.add_new_partitions)[0], read_compacted_ends)
        compacted_ends |= read_compacted_ends(known=compacted_ends)  # This sends nothing unless a partition is new.
        return _Readings(quiet_from, before, groups, after, compacted_ends, plan.read_ends(plan.readable))

    def _lost_data(self, tails: Mapping[TopicPartition, Tail], groups: GroupReading) -> str:
        """Return why records or offsets of the cut could not be read, or ""."""
        if gaps := [at for at, tail in tails.items() if tail.has_gap and at.topic not in self._plan.vanished]:
            return f"the newest records of {named('partition', gaps)} are removed before they can be saved"
        return next(iter(self._groups.new_outages(groups)), "")

    def _doubt(
        self,
        coordinators: list[int],
        before: _Commits,
        after: _Commits,
        tails: Mapping[TopicPartition, Tail],
        groups: GroupReading,
    ) -> str:
        """Return why a commit may have escaped the check, or ""."""
        if changed := self._groups.changed_around_cut():
            return f"offsets of {named('group', changed)} were committed meanwhile"
        if coordinators != _coordinators(self._client.metadata([TRANSACTIONS_TOPIC])):
            return "a transaction coordinator has moved meanwhile"
        # A commit that no coordinator has shown still lacks a marker: in a log, or in the offsets of a group.
        open_writers = {producer for tail in tails.values() for producer in tail.open_transactions}
        suspects = self._plan.writers if groups.unstable else open_writers
        if not suspects:
            return ""
        if leaderless := [number for number, leader in enumerate(coordinators) if leader < 0]:
            return (
                f"transactions are open, and no broker serves {named('partition', leaderless)} of {TRANSACTIONS_TOPIC}"
            )
        if outage := before.outage or after.outage:
            return f"transactions are open, and a coordinator does not report how they stand: {outage}"
        if before.may_hide or after.may_hide:
            results = self._list(ListTransactionsRequest(producer_id_filters=tuple(sorted(suspects))))
            listings = results.ignoring_errors(because="a suspect that is not listed is an obstacle")
            if suspects - {txn.producer_id for listing in listings.values() for txn in listing.transactions}:
                return NOT_PERMITTED
        return ""

    def cause_of(self, cut: Cut) -> str:
        """Return the obstacle of the last attempt in words for the user, with its cause as far as that can be found."""
        if not cut.is_busy:
            return cut.obstacle
        with suppress(ClientError):
            if stuck := self._stuck_commit():
                return stuck
            permissions = rights_on_cluster(self._client)
            if permissions is not None and not permissions >> Operation.ALTER & 1:
                return f"{BUSY}, and Odradek holds them only for a user with ALTER on the cluster"
        if self._held_s > HOLD_MS / 1000:
            return (
                f"{BUSY}, and reading a cut takes {self._held_s:.1f} s from here, while a commit may wait for only "
                f"{HOLD_MS // 1000} s: run the command nearer to the cluster, or pause the producers"
            )
        return f"{BUSY}, and the brokers do not hold them: pause the producers"

    def _stuck_commit(self) -> str:
        """Describe a commit that does not end, or return ""."""
        commits, writers = self._commits(), self._plan.writers
        ids = [name for producer, name in commits.ids.items() if producer in writers]
        earlier = describe_transactions(self._client, ids).ignoring_errors(because="this only explains a failure")
        sleep(STUCK_S)
        later = describe_transactions(self._client, earlier).ignoring_errors(because="this only explains a failure")
        for name, txn in later.items():
            if txn.state == PREPARE_COMMIT and txn.started_ms == earlier[name].started_ms:
                waits = f", and waits for {named('partition', txn.partitions)}" if txn.partitions else ""
                return f"the commit of transactional id {shown(name)} is stuck{waits}: see `odradek cluster health`"
        if commits.innocent is not None and not writers <= commits.innocent:
            return "a commit is under way or stuck, and this user needs DESCRIBE on its transactional id to see which"
        return ""

    def _hold(self, duration_ms: int) -> None:
        self._list(ListTransactionsRequest(state_filters=(PREPARE_COMMIT,), hold_commits_ms=duration_ms))

    def _commits(self) -> _Commits:
        request = partial(ListTransactionsRequest, state_filters=(PREPARE_COMMIT,), report_hidden=True)
        writers = self._hidable_writers
        listings, own = both(
            lambda: self._list(request()),
            lambda: self._list(request(producer_id_filters=tuple(sorted(writers)))) if writers else None,
        )
        innocent = None
        if _hide_any(listings.succeeded.values()):  # They may be those of other applications.
            innocent = frozenset() if own is None or own.errors or _hide_any(own.succeeded.values()) else writers
        reported = listings.succeeded.values()
        return _Commits(
            ids={txn.producer_id: txn.transactional_id for listing in reported for txn in listing.transactions},
            innocent=innocent,
            outage=next(map(str, listings.errors.values()), ""),
            may_hide=any(listing.hidden is None for listing in reported) and not self._may_describe_all_ids,
        )

    def _list(self, request: ListTransactionsRequest) -> Results[int, TransactionListing]:
        """Send a request to every broker. Nothing is retried, because commits may be waiting."""
        nodes = [node for node in self._nodes if node not in self.unreachable]
        results = together(nodes, lambda node: listing_of(node, self._client.node(node), request))
        self.unreachable |= {node: error for node, error in results.errors.items() if isinstance(error, Unreachable)}
        results.update(self.unreachable)
        return results

    @cached_property
    def _may_describe_all_ids(self) -> bool:
        try:
            return may_describe_all_ids(self._client)
        except ClientError:
            return False


def _coordinators(cluster: Cluster) -> list[int]:
    """Return the leader of each partition of `__transaction_state`, or -1."""
    topic = cluster.topics.get(TRANSACTIONS_TOPIC)
    return [] if topic is None else [partition.leader for partition in topic.partitions]


def _hide_any(listings: Collection[TransactionListing]) -> bool:
    return any(listing.hidden is not None and listing.hidden.id_count > 0 for listing in listings)
