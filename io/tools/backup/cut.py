"""This module finds the cut at which a backup ends: an end for each log, and the offsets of the groups, such that each
transaction is in it wholly or not at all.

Nothing in the logs pairs a commit marker with its siblings in other partitions. So an attempt looks for a moment in
which no commit is under way. When the bulk of the logs is copied, it reads in this order:

1. the ends of the logs,
2. which producers are committing (state PrepareCommit),
3. the offsets of the groups,
4. which producers are committing, and which partitions are new,
5. the ends of the logs again, which are the cut,
6. the tails of the logs up to the cut (`tail.py`).

A commit that has begun before step 1 is found by step 2, or else is complete. One that begins later, and has reached
the offsets or a log, is found by step 4 or leaves a marker between the two ends. Odradek can hold commits during the
steps 1 to 5. The check does not rely on that, so it is the same for every broker, and a fail-over needs no logic.

Invariant: a cut without an `obstacle` splits no transaction that has written to a saved log.
"""

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from functools import cached_property, partial
from typing import BinaryIO, NamedTuple

from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.security.acl import Operation
from odradek.core.wire.transactions import ListTransactionsRequest
from odradek.io.base.reporting import Reporter
from odradek.io.base.runtime import monotonic, time
from odradek.io.base.text import shown
from odradek.io.client import Client, TopicPartition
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
DRAIN_POLLS_MAX = 30
DRAIN_PAUSE_S = 0.01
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


class CutFinder:
    """The attempts of one backup to find its cut. The methods raise `ClientError`, `Failed` and OSError."""

    def __init__(self, client: Client, plan: Plan, groups: GroupReader, reporter: Reporter) -> None:
        self._client = client
        self._plan = plan
        self._groups = groups
        self._reporter = reporter
        self._nodes: list[int] = []
        self._next_hold_at = 0.0
        self.unreachable: dict[int, ClientError] = {}
        """The brokers that have not responded in the latest attempt. Each request to a hung one costs a timeout."""

    def attempt(self, spool: BinaryIO, *, holds_commits: bool) -> Cut:
        """Read a cut, and check it. The tails keep their batches in `spool`."""
        plan = self._plan
        self.unreachable = {}
        coordinators = self._coordinators()
        with self._commits_held() if holds_commits else nullcontext():
            quiet_from = plan.read_ends(plan.readable)
            before = self._commits()
            is_blind = bool(before.outage) or before.may_hide or -1 in coordinators
            groups = self._groups.read_in_cut(checks_stability=is_blind)
            after, _ = both(self._commits, plan.add_new_partitions)
            # A program without transactions writes its position, in a compacted topic, after its records.
            ends = plan.read_ends([at for at in plan.readable if plan.topics[at.topic].is_compacted])
            ends |= plan.read_ends([at for at in plan.readable if at not in ends])
        at_ms = int(time() * 1000)
        # Any commit marker in a new partition may have been written during the cut.
        tails = {at: Tail(at, plan.copies[at], quiet_from.get(at, 0), end, spool) for at, end in ends.items()}
        for fetched in read_logs(self._client, tails, self._reporter, committed=False):
            for tail, batches in fetched:
                tail.accept(batches)
        writers = plan.writers
        if any(tail.has_commit_in_cut for tail in tails.values()) or before.involve(writers) or after.involve(writers):
            return Cut(at_ms, groups, tails, BUSY, is_busy=True)
        obstacle = self._lost_data(tails, groups)
        if writers and not obstacle:
            obstacle = self._doubt(coordinators, before, after, tails, groups)
        return Cut(at_ms, groups, tails, obstacle, is_busy=False)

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
        if coordinators != self._coordinators():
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
            listings = self._list(ListTransactionsRequest(producer_id_filters=tuple(sorted(suspects)))).succeeded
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
        return f"{BUSY}, and the brokers do not hold them, or not for long enough: pause the producers"

    def _stuck_commit(self) -> str:
        """Describe a commit that does not end, or return ""."""
        commits, writers = self._commits(), self._plan.writers
        ids = [name for producer, name in commits.ids.items() if producer in writers]
        earlier = describe_transactions(self._client, ids).succeeded
        sleep(STUCK_S)
        for name, txn in describe_transactions(self._client, earlier).succeeded.items():
            if txn.state == PREPARE_COMMIT and txn.started_ms == earlier[name].started_ms:
                waits = f", and waits for {named('partition', txn.partitions)}" if txn.partitions else ""
                return f"the commit of transactional id {shown(name)} is stuck{waits}: see `odradek cluster health`"
        if commits.innocent is not None and not writers <= commits.innocent:
            return "a commit is under way or stuck, and this user needs DESCRIBE on its transactional id to see which"
        return ""

    @contextmanager
    def _commits_held(self) -> Iterator[None]:
        """Have the brokers hold commits during the block, which begins when the commits under way have ended."""
        sleep(max(0.0, self._next_hold_at - monotonic()))
        began_at = monotonic()
        try:
            # A commit that has just passed shows only when its state is stored, so one quiet poll is not enough.
            self._commits(HOLD_MS)
            for _ in range(DRAIN_POLLS_MAX):
                sleep(DRAIN_PAUSE_S)
                if not self._commits().involve(self._plan.writers):
                    break
            yield
        finally:
            self._list(ListTransactionsRequest(state_filters=(PREPARE_COMMIT,), hold_commits_ms=0))
            # A broker ignores a new hold until commits have passed for as long as the last one took.
            self._next_hold_at = monotonic() + min(monotonic() - began_at, HOLD_MS / 1000)

    def _commits(self, hold_ms: int = -1) -> _Commits:
        request = partial(ListTransactionsRequest, state_filters=(PREPARE_COMMIT,), report_hidden=True)
        listings = self._list(request(hold_commits_ms=hold_ms))
        innocent = None
        if _hide_any(listings.succeeded.values()):  # They may be those of other applications.
            writers = frozenset(self._plan.writers)
            own = self._list(request(producer_id_filters=tuple(sorted(writers))))
            innocent = frozenset() if own.errors or _hide_any(own.succeeded.values()) else writers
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

    def _coordinators(self) -> list[int]:
        """Look up the brokers, and return the leader of each partition of `__transaction_state`, or -1."""
        cluster = self._client.metadata([TRANSACTIONS_TOPIC])
        self._nodes = sorted(cluster.nodes)
        return [partition.leader for topic in cluster.topics.values() for partition in topic.partitions]

    @cached_property
    def _may_describe_all_ids(self) -> bool:
        try:
            return may_describe_all_ids(self._client)
        except ClientError:
            return False


def _hide_any(listings: Collection[TransactionListing]) -> bool:
    return any(listing.hidden is not None and listing.hidden.id_count > 0 for listing in listings)
