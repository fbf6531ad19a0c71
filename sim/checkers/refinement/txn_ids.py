"""This module maps each transactional id to the specification TxnCoordinator, across all coordinators of that id.

Invariant: a record is checked when it is appended, against the previous record of its id in that log. It advances the
walk when it is committed. It is labelled EndTxn only if a client has requested that outcome.
"""

from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import Final

from odradek import specs
from odradek.core.features.transactions.schema import PREPARED, STATE_NAMES, TxnEntry, TxnState, read_entry, read_key
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.txn_logs import Link
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Value, from_python

NAME: Final = "TxnCoordinator"
NO_ONE: Final = (-1, -1)


@cache
def module(epoch_max: int) -> Spec:
    """The specification; its coverage counts over all runs of this process."""
    return Spec.load(Path(specs.__path__[0]) / f"{NAME}.tla", constants={"EpochMax": epoch_max})


def entries(link: Link) -> dict[str, TxnEntry]:
    """The state of each id after this batch of `__transaction_state`."""
    by_id: dict[str, TxnEntry] = link.notes.get(NAME, {})
    return by_id


def _last(entry: TxnEntry) -> tuple[int, int]:
    producer_id = entry.producer_id if entry.epoch else entry.previous_id
    return NO_ONE if entry.last_epoch < 0 else (producer_id, entry.last_epoch)


def _value(entry: TxnEntry | None) -> Value:
    if entry is None:
        return from_python({"state": "None", "who": NO_ONE, "last": NO_ONE, "parts": frozenset(), "next": -1})
    state, parts = STATE_NAMES[entry.state], frozenset(entry.partitions)
    return from_python({"state": state, "who": entry[:2], "last": _last(entry), "parts": parts, "next": entry.next_id})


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
        self.steps: dict[Link, list[tuple[str, Label, Value]]] = {}
        """For each uncommitted batch, the transactional id, the label and the new entry of each change."""

    def ends(self, producer_id: int, epoch: int, commit: bool, bumps: bool) -> None:
        """Record an EndTxn request that a client sends."""
        self.end_requests.add((producer_id, epoch, commit, bumps))

    def initialized(self, transactional_id: str, producer_id: int, epoch: int) -> None:
        """A client has received its producer id and epoch."""
        if not self.is_stopped():
            self._walk(transactional_id).take([("Tell", ((producer_id, epoch),))], {})

    def appended(self, link: Link) -> None:
        """Find the actions for a batch that a coordinator has appended. They are taken when the batch is committed."""
        self.steps[link] = list(self._judged(link))

    def _judged(self, link: Link) -> Iterator[tuple[str, Label, Value]]:
        state = link.notes[NAME] = dict(entries(link.before))
        for record in link.records:
            name, new = read_key(record.key or b""), None if record.value is None else read_entry(record.value)
            old = state.pop(name, None)
            if new is not None:
                state[name] = new
            before, after = _value(old), _value(new)
            if before == after:
                continue
            action, witnesses = label = self._label(old, new)
            scene = self.spec.state(self.spec.initial()[0], entry=before)
            reached = self.spec.successors(scene, action, witnesses)
            if not reached:
                raise self._walk(name).refused(action, witnesses, scene)
            if self.spec.as_dict(reached[0])["entry"] != after:
                raise Violation("StepAllowed", f"transactional id {name}: {action} does not lead from {old} to {new}")
            yield name, label, after

    def _label(self, old: TxnEntry | None, new: TxnEntry | None) -> Label:
        if new is None:
            return "Expire", ()
        if old is None:
            return "Create", (new.producer_id,)
        if new.state is TxnState.EMPTY:
            return "InitPid", (_last(new), new.producer_id)
        if new.state is TxnState.ONGOING or len(new.partitions) > len(old.partitions):
            return "AddPartitions", (new[:2], frozenset(new.partitions).difference(old.partitions))
        if new.state not in PREPARED:
            return ("Complete", ()) if old.state in PREPARED else ("Rotate", (new.producer_id,))
        commit, bumps = new.state is TxnState.PREPARE_COMMIT, new.epoch > old.epoch
        spent = new.epoch > self.epoch_max and new.next_id < 0
        if (*old[:2], commit, bumps) in self.end_requests and not spent and bumps == (new.last_epoch >= 0):
            return "EndTxn", (old[:2], commit, bumps, new.next_id)
        return "Abort", (new.last_epoch < 0,)

    def committed(self, partition: NamedPartition, link: Link) -> None:
        """Take the actions for a batch that is now committed, in any partition."""
        if self.is_stopped():
            return
        for name, label, entry in self.steps.pop(link, ()):
            walk = self._walk(name)
            walk.take([label], {"entry": entry})
            if entry["who"] != NO_ONE and self.owners.setdefault(entry["who"][0], walk) is not walk:
                raise Violation("ClientsHaveDistinctEpochs", f"{name} shares its producer id {entry['who'][0]}")
        if link.kind == "plain":
            return
        producer = (link.header.producer_id, link.header.producer_epoch)
        if producer[0] not in self.owners:
            raise Violation("OpenImpliesTcOngoingOrPrepared", f"{partition}: no coordinator knows producer {producer}")
        walk = self.owners[producer[0]]
        if link.kind == "data":
            walk.take([("Store", (partition, producer))], {})
        elif link.before.data and any(pid == producer[0] for pid, _ in link.before.notes["TxnPartition"][0]["open"]):
            walk.take([("Marker", (partition, link.kind == "commit"))], {})

    def forget_partition(self, partition: NamedPartition) -> None:
        """Stop expecting markers in a partition whose batches are no longer observed."""
        for walk in self.walks.values():
            walk.stand({"open": walk["open"] - {partition}})

    def _walk(self, name: str) -> Walk:
        if name not in self.walks:
            self.walks[name] = Walk(self.spec, f"transactional id {name}", self.spec.initial()[0], self.count)
        return self.walks[name]
