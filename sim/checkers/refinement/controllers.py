"""This module maps the controller's decisions about one partition and about the brokers to the specification
Controller.

    log          the brokers' registrations and the partition, after each decision that concerns either
    high, seen   how many of these decisions are committed, and how many each broker has applied, in any process
    life         the epoch with which a broker's process is registered, once it has applied that registration
    led          gets its value from the actions; a broker that acts as leader must be in it

Every decision must be the action with which the controller labels it. An ISR change must have been requested in a
committed state that matches the request: the argument `k` is the last such state in which no member is fenced or
shutting down.

Decisions about other things are left out. Once the log is long, so are those that every broker has applied, except the
decision that a controlled shutdown waits for. NobodyIsMissed is not checked, because the session of a real broker can
expire while it waits to stop. The guard of Go is checked.

Invariant: the mapping only reads metadata images.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection
from functools import lru_cache
from typing import Any, Final

from odradek.core.controller.brokers.in_sync import ANY_EPOCH
from odradek.core.controller.partitions.partitions import ElectionSettings
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.controller.state.view import DecisionAction, LogsCompared
from odradek.sim.checkers.refinement.decisions import End, Known, Start
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value, apply, boolean, function, with_value

NO_ONE: Final = -1
UNSET: Final = 0
"""The `MinIsr` with which the specification derives the minimum."""

DECISIONS_MAX: Final = 24
"""When the specification's state has more controller decisions than this in its log, those that every broker has
applied are dropped from it."""


@lru_cache(maxsize=16)
def module(brokers: frozenset[int], settings: ElectionSettings, is_gated: bool = False) -> Spec:
    """The specification for some brokers and settings; its coverage counts over all runs of this process. With
    `is_gated`, a reassignment may wait for evidence."""
    given = {"Brokers": set(brokers), "None": NO_ONE, "First": set(), "Sync": settings.synced}
    given |= {
        "MinIsr": settings.chosen_min_isr or UNSET,
        "Unclean": settings.unclean,
        "Acts": {"compare", "gate"} if is_gated else {"compare"},
    }
    return load_module("Controller", given)


def registrations(image: Image, brokers: Collection[int]) -> dict[str, Value]:
    """Returns the brokers' epochs, and the brokers that are fenced or shutting down. A broker that has never registered
    counts as fenced."""
    known = [
        (broker.node_id, broker.epoch, broker.fenced, broker.in_controlled_shutdown)
        for broker in image.brokers.values()
    ]
    return dict(_registrations(tuple(known), frozenset(brokers)))


@lru_cache(maxsize=1)
def _registrations(known: tuple[tuple[int, int, bool, bool], ...], brokers: frozenset[int]) -> dict[str, Value]:
    """Computes `registrations`. The result is cached, because a decision about a broker is mapped for every
    partition."""
    epochs = {broker: epoch for broker, epoch, _, _ in known}
    return {
        "reg": function({broker: epochs.get(broker, 0) for broker in brokers}),
        "fenced": brokers - {broker for broker, _, fenced, _ in known if not fenced},
        "leaving": brokers & {broker for broker, _, _, leaving in known if leaving},
    }


def shown(image: Image, brokers: Collection[int], partition: PartitionImage) -> dict[str, Value]:
    """Return the values of the specification's variables for the brokers and for one partition in a metadata image."""
    return registrations(image, brokers) | {
        "replicas": frozenset(partition.replicas),
        "adding": frozenset(partition.adding),
        "removing": frozenset(partition.removing),
        "isr": frozenset(partition.isr),
        "elr": frozenset(partition.elr),
        "last": frozenset(partition.last_known_elr),
        "fresh": frozenset(partition.catching_up),
        "empty": frozenset(partition.empty),
        "risky": boolean(partition.recovering),
        "leader": partition.leader,
        "epoch": partition.leader_epoch,
        "pepoch": partition.partition_epoch,
    }


def newest(name: str, value: Value) -> Value:
    """Return the part of the specification's variable `name` that can be compared with the real controller. For `log`
    this is the last decision, without the field `since`, which exists only in the specification. Other variables are
    compared whole."""
    return (
        Fn({field: field_value for field, field_value in value[-1].items() if field != "since"})
        if name == "log"
        else value
    )


class Decided:
    """This class checks one partition and the brokers against Controller. It implements `decisions.Case`."""

    def __init__(self, start: Start, count: Callable[[str], None]) -> None:
        self.count = count
        self.brokers = frozenset(start.brokers)
        self.key = start.key
        self.terms = start.terms
        self.is_gated = False
        """Whether a reassignment of the partition has met uploads or gaps, for which it may wait."""
        self.ends = [start.upto]
        """The end offset of each decision."""
        self.first_epoch = start.partition.leader_epoch if start.is_restored else 0
        """A broker may still lead an earlier epoch of a restored partition, until it learns of the deletion."""
        spec = module(self.brokers, start.terms, self.is_gated)
        first = shown(start.image, self.brokers, start.partition)
        since = {broker: apply(first["reg"], broker) if broker in first["isr"] else 0 for broker in self.brokers}
        leads = [
            (first["epoch"], leader, known.life) for leader, known in start.brokers.items() if leader == first["leader"]
        ]
        state = spec.state(
            log=(Fn({**first, "since": function(since)}),),
            high=1,
            life=function({broker: known.life for broker, known in start.brokers.items()}),
            seen=function(dict.fromkeys(start.brokers, 1)),
            led=frozenset([entry for entry in leads if entry[2]]),
        )
        self.walk = Walk(spec, start.name, state, count)

    def decided(self, label: DecisionAction, upto: int, image: Image, partition: PartitionImage) -> None:
        """Check a decision of the controller, which ends at offset `upto` and led to this image and this partition
        state."""
        if label.action == "RecoverQuorum":
            self.ends.clear()
        self.ends.append(upto)
        if partition.removing and not self.is_gated and (self.key in image.tiers or self.key in image.copy_evidence):
            self.is_gated = True
            self.settings_changed(self.terms)
        now = shown(image, self.brokers, partition)
        before = self.walk["log"][-1]
        for broker in sorted(self.brokers.difference(image.brokers)):
            # In the specification, a broker that is unregistered stays fenced with its last registration.
            now["reg"] = with_value(now["reg"], broker, apply(before["reg"], broker))
            now["leaving"] |= before["leaving"] & {broker}
        self.walk.take([(label.action, self._witnesses(label, now))], {"log": Fn(now)}, newest)
        if len(self.ends) > DECISIONS_MAX:
            self._forget()

    def _witnesses(self, label: DecisionAction, now: dict[str, Value]) -> tuple[Any, ...]:
        witnesses = tuple([witness for witness in label.witnesses if not isinstance(witness, LogsCompared)])
        if label.action in ("Elect", "ElectUnclean", "Compare"):
            return (*witnesses, now["leader"])
        if label.action != "AlterIsr":
            return witnesses
        leader, epoch, isr = label.witnesses
        proposed = {member.broker_id: member.broker_epoch for member in isr}
        for position in range(self.walk["high"], 0, -1):
            then = self.walk["log"][position - 1]
            epochs = all(
                broker_epoch in (ANY_EPOCH, apply(then["reg"], node)) for node, broker_epoch in proposed.items()
            )
            # A member may have been fenced and unfenced since.  A leader proposes none that it knows as fenced.
            if then["pepoch"] == epoch and epochs and (then["fenced"] | then["leaving"]).isdisjoint(proposed):
                return (leader, position, frozenset(proposed))
        what = (
            f"leader {leader} asks for the ISR {proposed} in partition epoch {epoch}, which matches no committed state"
        )
        raise Violation("StepAllowed", f"{self.walk.name}: {what}")

    def undone(self, upto: int) -> None:
        """Take the action Failover, because the decisions after offset `upto` were lost."""
        count = len([end for end in self.ends if end <= upto])
        if count < len(self.ends):
            del self.ends[count:]
            self.walk.take([("Failover", (count,))], {})

    def learned(self, broker: int, now: Known, high_watermark: int) -> None:
        """Take the actions by which a broker has applied more metadata. `high_watermark` is the end of the committed
        metadata."""
        walk, first = self.walk, self.walk["log"][0]
        if now.life and not apply(walk["life"], broker) and now.life == apply(first["reg"], broker):
            # It registered before the partition was created, and has applied both by now.
            led = [(first["epoch"], broker, now.life)] if first["leader"] == broker else []
            walk.set_variables({"life": with_value(walk["life"], broker, now.life), "led": walk["led"].union(led)})
        committed = self._count(high_watermark) - walk["high"]
        applied = self._count(now.applied) - apply(walk["seen"], broker)
        steps: list[tuple[str, tuple[Any, ...]]] = [("Commit", ())] * committed + [("Learn", (broker,))] * applied
        if steps:
            walk.take(steps, {"life": with_value(walk["life"], broker, now.life)})

    def _count(self, upto: int) -> int:
        """Return how many of the controller's decisions end at or before the metadata offset `upto`. The result is at
        least 1, because the oldest decision that is kept always counts."""
        return max(1, bisect_right(self.ends, upto))

    def ended(self, broker: int, end: End) -> None:
        """Ignore the end of a broker's process: the controller learns of it only when the session expires."""

    def restarted(self, broker: int) -> None:
        """Take the action Restart for a broker whose new process starts."""
        if apply(self.walk["life"], broker):
            self.walk.take([("Restart", (broker,))], {})

    def leads(self, broker: int, epoch: int, life: int) -> None:
        """Check that a broker that acts as the partition's leader has applied its election. `life` is its broker
        epoch."""
        if epoch >= self.first_epoch and (epoch, broker, life) not in self.walk["led"]:
            what = f"broker {broker} (broker epoch {life}) leads epoch {epoch} before it has applied its election"
            raise Violation("StepAllowed", f"{self.walk.name}: {what}")

    def settings_changed(self, terms: ElectionSettings) -> None:
        """Switch to the instance of the specification that matches the topic's new election settings."""
        self.terms = terms
        spec = module(self.brokers, terms, self.is_gated)
        if spec is not self.walk.spec:
            self.walk = Walk(spec, self.walk.name, self.walk.state, self.count)

    def _forget(self) -> None:
        """Drop the decisions that every broker has applied from the log in the specification's state, to keep that
        state small. This is not an action of the specification."""
        walk = self.walk
        log, high_watermark, seen, last = walk["log"], walk["high"], walk["seen"], walk["log"][-1]
        first = min(high_watermark, *[apply(seen, broker) for broker in self.brokers])
        while first > 1 and not (last["leaving"] - last["fenced"]).isdisjoint(log[first - 1]["leaving"]):
            first -= 1  # Go reads the decision with which the shutdown began.
        while first > 1 and log[first - 2]["pepoch"] == log[first - 1]["pepoch"]:
            first -= 1  # An AlterPartition request in flight may rest on any state of its partition epoch.
        gone = first - 1
        if gone:
            del self.ends[:gone]
            walk.set_variables(
                {
                    "log": log[gone:],
                    "high": high_watermark - gone,
                    "seen": function({broker: apply(seen, broker) - gone for broker in self.brokers}),
                    "led": frozenset([entry for entry in walk["led"] if entry[0] >= log[gone]["epoch"]]),
                }
            )
