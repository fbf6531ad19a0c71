"""This module checks that each transactional id changes only as `specs/TxnCoordinator.tla` allows, across fail-overs.

It reads the batches that leaders append (each is a `Link`, which knows the batch before it). From two successive
records of an id in `__transaction_state` it infers the action of the specification, whose variables are:

    entry     the newest committed record of the id: its `state`, its producer id and epoch (`who`), the previous pair
              (`last`), the partitions of its transaction (`parts`), and the producer id that will take over (`next`)
    open      the partitions that have committed batches of the producer after its last marker
    granted   the producer ids and epochs that were given out; only the actions change it

Invariant: a record is checked when it is appended, against the previous record of its id in that log. It changes the
state of the specification when it is committed. It counts as EndTxn only if a client has requested that outcome.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Final

from odradek.core.features.transactions.schema import PREPARED, STATE_NAMES, TxnEntry, TxnState, read_entry, read_key
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.txn_logs import Link
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Value, from_python

NAME: Final = "TxnCoordinator"
NO_PRODUCER: Final = (-1, -1)


@cache
def module(epoch_max: int) -> Spec:
    """The specification; its coverage counts over all runs of this process."""
    return load_module(NAME, {"EpochMax": epoch_max})


def entries(batch: Link) -> dict[str, TxnEntry]:
    """The state of each id after this batch of `__transaction_state`."""
    by_id: dict[str, TxnEntry] = batch.notes.get(NAME, {})
    return by_id


def _previous_producer(entry: TxnEntry) -> tuple[int, int]:
    """Return the producer id and epoch that the client still has if it has missed the last bump of its epoch."""
    producer_id = entry.producer_id if entry.epoch else entry.previous_id
    return NO_PRODUCER if entry.last_epoch < 0 else (producer_id, entry.last_epoch)


def _value(entry: TxnEntry | None) -> Value:
    """Return the coordinator's state of a transactional id as the variable `entry`. None is an unknown id."""
    if entry is None:
        return from_python({"state": "None", "who": NO_PRODUCER, "last": NO_PRODUCER, "parts": frozenset(), "next": -1})
    state, parts = STATE_NAMES[entry.state], frozenset(entry.partitions)
    return from_python(
        {"state": state, "who": entry[:2], "last": _previous_producer(entry), "parts": parts, "next": entry.next_id}
    )


class IdWalks:
    """This class checks every transactional id of a run against the TLA+ specification TxnCoordinator, each with a
    `Walk` of its own."""

    def __init__(
        self, epoch_max: int, count: Callable[[str], None], is_stopped: Callable[[], bool] = lambda: False
    ) -> None:
        self.is_stopped = is_stopped
        """Returns whether the comparison has ended, so that what clients receive can no longer be judged."""
        self.spec = module(epoch_max)
        self.epoch_max = epoch_max
        self.count = count
        self.walks: dict[str, Walk] = {}
        self.owners: dict[int, Walk] = {}
        """For each producer id, the checker (`Walk`) of the transactional id to which it belongs."""
        self.end_requests: set[tuple[int, int, bool, bool]] = set()
        """The EndTxn requests that clients have sent, as the arguments of `ends`."""
        self.uncommitted: dict[Link, list[tuple[str, Label, Value]]] = {}
        """For each uncommitted batch, the transactional id, the label and the new entry of each change."""

    def ends(self, producer_id: int, epoch: int, commit: bool, bumps: bool) -> None:
        """Record an EndTxn request that a client sends. With `bumps`, it raises the producer's epoch (KIP-890)."""
        self.end_requests.add((producer_id, epoch, commit, bumps))

    def initialized(self, transactional_id: str, producer_id: int, epoch: int) -> None:
        """A client has received its producer id and epoch."""
        if not self.is_stopped():
            self._walk(transactional_id).take([("Tell", ((producer_id, epoch),))], {})

    def appended(self, batch: Link) -> None:
        """Find the actions for a batch that a coordinator has appended. They are taken when the batch is committed."""
        self.uncommitted[batch] = list(self._check_records(batch))

    def _check_records(self, batch: Link) -> Iterator[tuple[str, Label, Value]]:
        """Check that an action allows each change in a batch of `__transaction_state`. Yields the transactional id,
        that action, and the new value of `entry`."""
        state = batch.notes[NAME] = dict(entries(batch.before))
        for record in batch.records:
            name, new = read_key(record.key or b""), None if record.value is None else read_entry(record.value)
            old = state.pop(name, None)
            if new is not None:
                state[name] = new
            before, after = _value(old), _value(new)
            if before == after:
                continue
            action, witnesses = label = self._infer_action(old, new)
            spec_state = self.spec.state(self.spec.initial()[0], entry=before)
            reached = self.spec.successors(spec_state, action, witnesses)
            if not reached:
                raise self._walk(name).refused(action, witnesses, spec_state)
            if self.spec.as_dict(reached[0])["entry"] != after:
                raise Violation("StepAllowed", f"transactional id {name}: {action} does not lead from {old} to {new}")
            yield name, label, after

    def _infer_action(self, old: TxnEntry | None, new: TxnEntry | None) -> Label:
        """Return the action that should lead from one state of a transactional id to the next. The first two fields of
        a state are its producer id and epoch. An end that no client has requested must be the coordinator's own
        Abort."""
        if new is None:
            return "Expire", ()
        if old is None:
            return "Create", (new.producer_id,)
        if new.state is TxnState.EMPTY:
            return "InitPid", (_previous_producer(new), new.producer_id)
        if new.state is TxnState.ONGOING or len(new.partitions) > len(old.partitions):
            return "AddPartitions", (new[:2], frozenset(new.partitions).difference(old.partitions))
        if new.state not in PREPARED:
            return ("Complete", ()) if old.state in PREPARED else ("Rotate", (new.producer_id,))
        commit, bumps = new.state is TxnState.PREPARE_COMMIT, new.epoch > old.epoch
        is_exhausted = new.epoch > self.epoch_max and new.next_id < 0
        if (*old[:2], commit, bumps) in self.end_requests and not is_exhausted and bumps == (new.last_epoch >= 0):
            return "EndTxn", (old[:2], commit, bumps, new.next_id)
        return "Abort", (new.last_epoch < 0,)

    def committed(self, partition: NamedPartition, batch: Link) -> None:
        """Take the actions for a batch that is now committed, in any partition."""
        if self.is_stopped():
            return
        for name, label, entry in self.uncommitted.pop(batch, ()):
            walk = self._walk(name)
            walk.take([label], {"entry": entry})
            if entry["who"] != NO_PRODUCER and self.owners.setdefault(entry["who"][0], walk) is not walk:
                raise Violation("ClientsHaveDistinctEpochs", f"{name} shares its producer id {entry['who'][0]}")
        if batch.kind == "plain":
            return
        producer = (batch.header.producer_id, batch.header.producer_epoch)
        if producer[0] not in self.owners:
            raise Violation("OpenImpliesTcOngoingOrPrepared", f"{partition}: no coordinator knows producer {producer}")
        walk = self.owners[producer[0]]
        if batch.kind == "data":
            walk.take([("Store", (partition, producer))], {})
        elif batch.before.data and any(pid == producer[0] for pid, _ in batch.before.notes["TxnPartition"][0]["open"]):
            walk.take([("Marker", (partition, batch.kind == "commit"))], {})

    def forget_partition(self, partition: NamedPartition) -> None:
        """Stop expecting markers in a partition whose batches are no longer observed."""
        for walk in self.walks.values():
            walk.set_variables({"open": walk["open"] - {partition}})

    def _walk(self, name: str) -> Walk:
        if name not in self.walks:
            self.walks[name] = Walk(self.spec, f"transactional id {name}", self.spec.initial()[0], self.count)
        return self.walks[name]
