"""This module maps the leader elections of a partition, and the ends of broker processes, to the specification Elr
(eligible leader replicas).

    ctl       the partition; its epoch and `risky` get their values from the actions, and `unsynced` from the metadata
    fenced    the brokers that are fenced or shutting down
    up        the brokers that have a registered process
    sure      the brokers whose logs have lost nothing since they registered

Logs stay empty here, so CandidateCompleteness and LeaderCompleteness hold trivially. The content of logs, and what a
leader knows when it requests an ISR change, are checked against PartitionReplication. `seen` and `mute` are set to
what AlterIsr needs. When a replica loses its log, `ctl.last` is taken from the controller.

Replicas is the set of all brokers; a broker without a replica is in neither the ISR nor the ELR. Elr has no action for
a reassignment, a preferred election, a recovered quorum, a change of settings, or a portion of a decision about a
broker. In those cases its invariants check the new state, and Controller checks the step.

The controller may find that an eligible replica lacks committed records only if an injected fault can have taken them
(`rot`). `restored.py` checks that the replica really lacks them.

A broker that has lost nothing may still register as unclean. It is then treated as if it had lost power. The
registration of a process may also arrive after its machine has lost power. The crash is then treated as coming after
the registration.

Invariant: the mapping only reads metadata images.
"""

from collections.abc import Callable, Collection
from functools import lru_cache
from typing import Any, Final

from odradek.core.config.derived import min_isr_in_force
from odradek.core.controller.partitions.partitions import ElectionSettings, is_undecidable
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.controller.state.view import DecisionAction
from odradek.sim.checkers.refinement.controllers import NO_ONE, registrations
from odradek.sim.checkers.refinement.decisions import End, Known, Start
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import FALSE, Fn, Value, apply, function

Step = tuple[str, tuple[Any, ...]]
"""An action of the specification, as its name and its arguments."""

JOINS: Final = ("Register", "Unfence")

CARRIED: Final = ("epoch", "risky", "unsynced")
"""The fields of `ctl`, the specification's variable for the controller's state of the partition, that are not compared
with the real controller."""


@lru_cache(maxsize=16)
def module(brokers: frozenset[int], terms: ElectionSettings) -> Spec:
    """The specification for some brokers and settings, which name a minimum; its coverage counts over all runs of this
    process."""
    given = {"Replicas": set(brokers), "None": NO_ONE, "Sync": terms.synced}
    given |= {"MinIsr": terms.chosen_min_isr, "Unclean": terms.unclean, "Acts": {"compare"}}
    return load_module("Elr", given)


def bare(name: str, value: Value) -> Value:
    """Return the part of the specification's variable `name` that can be compared with the real controller: `ctl`
    without the fields in `CARRIED`, and any other variable whole."""
    return (
        Fn({field: field_value for field, field_value in value.items() if field not in CARRIED})
        if name == "ctl"
        else value
    )


class Eligible:
    """This class checks one partition against Elr. It implements `decisions.Case`. `disks_may_lack` returns whether the
    faults so far can have taken records from a disk; its argument says whether those records were synced."""

    def __init__(
        self, start: Start, count: Callable[[str], None], disks_may_lack: Callable[[bool], bool] = lambda synced: False
    ) -> None:
        self.count = count
        self.disks_may_lack = disks_may_lack
        self.topic_id = None if start.key is None else start.key.topic_id
        self.is_restored = start.is_restored
        """Whether the partition was in the trash, from which a broker may have dropped its copy."""
        self.was_always_synced = start.terms.synced
        self.is_quorum_recovered = False
        self.brokers = frozenset(start.brokers)
        self.replicas = frozenset(start.partition.replicas)
        self.ends = {broker: known.end for broker, known in start.brokers.items()}
        self.known = start.brokers
        self.terms = start.terms
        self.factor = start.partition.replication_factor
        self.min_insync = min_isr_in_force(self.terms.chosen_min_isr, self.factor)
        """The minimum in force. It is passed to Elr as a number, because Controller checks how it is derived."""
        self.allows_unclean = start.terms.unclean
        self.vouched: set[bytes | None] = set()
        """The incarnation ids of processes that had lost nothing, and ended before they were registered."""
        spec = module(self.brokers, start.terms._replace(chosen_min_isr=self.min_insync))
        seen = self._shown(start.image, start.partition)
        up = frozenset([int(broker) for broker in start.image.brokers])
        ctl = Fn({**seen["ctl"], "epoch": start.partition.leader_epoch, "risky": FALSE, "unsynced": frozenset()})
        state = spec.state(spec.initial()[0], ctl=ctl, fenced=seen["fenced"], up=up, sure=up)
        # A partition that is created while brokers are fenced has as few candidates as one whose replicas failed.
        lacking = min(self.min_insync, len(self.replicas)) - len({*start.partition.isr, *start.partition.elr})
        if lacking > 0:
            counts: Any = state[spec.index["count"]]
            state = spec.state(state, count=Fn({**counts, "missing": lacking}))
        self.walk = Walk(spec, start.name, state, count)
        self.past = [(start.upto, self.walk.state, self.replicas, self.factor)]
        """For each decision: its end offset, the state after it, and the partition's replicas and their factor."""

    def _shown(self, image: Image, partition: PartitionImage) -> Seen:
        brokers = registrations(image, self.brokers)
        ctl = {
            "leader": partition.leader,
            "isr": frozenset(partition.isr),
            "elr": frozenset(partition.elr),
            "last": frozenset(partition.last_known_elr),
        }
        return {"ctl": Fn(ctl), "fenced": brokers["fenced"] | brokers["leaving"]}

    def decided(self, label: DecisionAction, upto: int, image: Image, partition: PartitionImage) -> None:
        """Check a decision of the controller, which ends at offset `upto` and led to this image and this partition
        state."""
        seen = self._shown(image, partition)
        replicas, self.replicas = self.replicas, frozenset(partition.replicas)
        self._set_factor(partition.replication_factor)
        unsynced = {node for node, broker in image.brokers.items() if self.topic_id in broker.unsynced_topics}
        if unsynced != self.walk["ctl"]["unsynced"]:
            self.walk.set_variables({"ctl": Fn({**self.walk["ctl"], "unsynced": frozenset(unsynced)})})
        if label.action in ("Replace", "GiveUp"):
            last = seen["ctl"]["last"] or frozenset([partition.leader])
            self.walk.set_variables({"ctl": Fn({**self.walk["ctl"], "last": last})})
        steps = self._steps(label, seen["ctl"]["leader"]) if replicas == self.replicas else None
        self.is_quorum_recovered |= label.action == "RecoverQuorum"
        if steps is None or (is_undecidable(partition) and label.action != "Reconcile"):
            self._assume(label, seen)
        elif self._is_overdue(label, image):
            broker = label.witnesses[0]
            self.walk.set_variables({"up": self.walk["up"] - {broker}, "sure": self.walk["sure"] | {broker}})
            self._take([step for step in steps if step[0] in JOINS], seen, label)
            self.walk.take([("Crash", (broker, frozenset()))], {})
        else:
            self._take(steps, seen, label)
        self.past.append((upto, self.walk.state, self.replicas, self.factor))

    def _assume(self, label: DecisionAction, seen: Seen) -> None:
        """Take over the result of a decision for which Elr has no action."""
        walk = self.walk
        state = {"ctl": Fn({**walk["ctl"], **seen["ctl"]}), "fenced": seen["fenced"]}
        if label.action in ("Register", "Return", "Replace"):
            state |= {name: walk[name] | {label.witnesses[0]} for name in ("up", "sure")}
        if label.action in ("Replace", "RecoverQuorum", "Compare", "Withdraw"):
            # Each replica that is no longer eligible counts as failed.
            lost = (walk["ctl"]["isr"] | walk["ctl"]["elr"]) - seen["ctl"]["isr"] - seen["ctl"]["elr"]
            state["count"] = Fn({**walk["count"], "failed": walk["count"]["failed"] | lost})
        walk.set_variables(state)

    def _is_overdue(self, label: DecisionAction, image: Image) -> bool:
        """Whether the controller's decision `label` registers a broker process that had lost no records, but whose
        machine has lost power since it sent its request."""
        if label.action not in ("Register", "Return") or label.witnesses[0] in self.walk["sure"]:
            return False
        return image.brokers[label.witnesses[0]].incarnation in self.vouched

    def _take(self, steps: list[Step], seen: Seen, label: DecisionAction) -> None:
        began = self.walk.state
        try:
            self.walk.take(steps, seen, bare)
        except Violation:
            if label.action not in ("Register", "Return") or label.witnesses[0] not in self.walk["sure"]:
                raise
            broker = label.witnesses[0]
            self.walk.state = began
            crash: Step = ("Crash", (broker, frozenset()))
            self.walk.take([crash, *[step for step in steps if step[0] in JOINS]], seen, bare)
            self.count("brokers with complete logs that registered as unclean")

    def _is_elected_in_place_of(self, leader: int, broker: int) -> bool:
        """Whether `leader` can be elected only once `broker` is unfenced, because it is not eligible itself, and no
        other last leader is live."""
        ctl = self.walk["ctl"]
        live_last_leaders = ctl["last"] - self.walk["fenced"] - {broker}
        return not (self.allows_unclean or live_last_leaders or leader in ctl["isr"] | ctl["elr"])

    def _steps(self, label: DecisionAction, leader: int) -> list[Step] | None:
        """Return the actions of the specification Elr that correspond to the controller's decision `label`, after which
        `leader` leads. Return None if Elr has no action for such a decision."""
        walk, before = self.walk, self.walk["ctl"]["leader"]
        match label.action, label.witnesses:
            case "Fence" | "Leave" | "Go", (broker,):
                return [("Fence", (broker, leader))] if broker not in walk["fenced"] else []
            case "Unfence", (broker,):
                late = self._late(broker)
                return [("Unfence", (broker, leader if before == NO_ONE else NO_ONE)), *late]
            case "Register", (broker, _):
                return [*self._gone(broker), ("Register", (broker, leader))]
            case "Replace", (broker, _, False):
                return [*self._gone(broker), ("Replace", (broker, leader))]
            case "Return" | "Replace", (broker, *_):
                joins = "Register" if label.action == "Return" else "Replace"
                other = NO_ONE if leader == broker or self._is_elected_in_place_of(leader, broker) else leader
                last = leader if other == NO_ONE else NO_ONE
                return [*self._gone(broker), (joins, (broker, other)), ("Unfence", (broker, last))]
            case "AlterIsr", (asks, _, isr):
                now = Fn({"epoch": walk["ctl"]["epoch"], "isr": walk["ctl"]["isr"]})
                known = function({node: now if node == asks else apply(walk["seen"], node) for node in self.brokers})
                walk.set_variables({"seen": known, "mute": frozenset()})
                late = self._late(asks)
                return [("AlterIsr", (asks, frozenset([member.broker_id for member in isr]), leader)), *late]
            case "GiveUp", (broker,) if broker in walk["ctl"]["isr"] | walk["ctl"]["elr"]:
                return [("Rot", (broker,)), ("GiveUp", (broker, leader)), *self._late(broker)]
            case "Compare", (incomplete, *_):
                self._all_follow()
                return [*self._lose_records(incomplete), ("Compare", (incomplete, leader))]
            case "GiveWay", _:
                return [*self._lose_records(walk["ctl"]["isr"]), ("GiveWay", ())]
            case "Reconcile", (best, *_):
                if not self.is_quorum_recovered:
                    raise Violation("StepAllowed", f"{walk.name}: Reconcile, although no quorum was recovered")
                self._all_follow()
                return [("Reconcile", (best,))]
            case "ElectUnclean" | "Depose", ():
                return [(label.action, (leader,))]
        return None

    def _all_follow(self) -> None:
        """Let no broker act as the leader, because a replica reports its log only when it knows that."""
        follower = Fn({"epoch": 0, "isr": frozenset()})
        self.walk.set_variables({"seen": function(dict.fromkeys(self.brokers, follower))})

    def _lose_records(self, brokers: Collection[int]) -> list[Step]:
        """Return the actions by which these replicas have lost committed records, if a fault can explain that. It may
        have struck another disk, from which they have copied their logs."""
        if brokers and (self.is_restored or self.is_quorum_recovered or self.disks_may_lack(self.was_always_synced)):
            return [("Rot", (broker,)) for broker in sorted(brokers)]
        return []

    def _late(self, broker: int) -> list[Step]:
        """Handle a decision about a request from a broker process that has ended since it sent it. The process is
        marked as running in the specification, and the returned actions end it again after the decision. The list is
        empty if the process still runs."""
        if broker in self.walk["up"]:
            return []
        self.walk.set_variables({"up": self.walk["up"] | {broker}})
        return [("Kill", (broker,))]

    def _gone(self, broker: int) -> list[Step]:
        """Return the actions that end a broker's previous process before its next registration, if it still counts as
        up. A process may have been registered after it ended."""
        return self._end(broker) if broker in self.walk["up"] else []

    def _end(self, broker: int) -> list[Step]:
        dark = ("Crash", (broker, frozenset[int]()))
        return [{End.STOPPED: ("Stop", (broker,)), End.KILLED: ("Kill", (broker,))}.get(self.ends[broker], dark)]

    def undone(self, upto: int) -> None:
        """Roll back the decisions after offset `upto`, which were lost, including their broker registrations. Processes
        that have ended since then stay ended."""
        while self.past[-1][0] > upto:
            self.past.pop()
        _, state, self.replicas, factor = self.past[-1]
        self._set_factor(factor)
        walk = self.walk
        was = dict(zip(walk.spec.variables, state, strict=True))
        lost = walk["up"] - was["up"]
        sure = (walk["sure"] - lost) | (was["sure"] & lost)
        walk.set_variables({"ctl": was["ctl"], "fenced": was["fenced"], "up": walk["up"] - lost, "sure": sure})

    def learned(self, broker: int, now: Known, high_watermark: int) -> None:
        """Forgets the states before the last committed one. The specification Controller checks what brokers know."""
        while len(self.past) > 1 and self.past[1][0] <= high_watermark:
            del self.past[0]

    def ended(self, broker: int, end: End) -> None:
        """Take the actions for the end of a broker's process, or for a power cut on a machine whose process had already
        ended."""
        self.ends[broker] = end
        if broker in self.walk["sure"] and broker not in self.walk["up"]:
            self.vouched.add(self.known[broker].ended)
        if broker in self.walk["up"] or end is End.DARK:
            self.walk.take(self._end(broker), {})
        elif end is End.STOPPED:
            self.walk.take([("Visit", (broker,))], {})

    def restarted(self, broker: int) -> None:
        """Does nothing: the new process becomes visible when it registers."""

    def leads(self, broker: int, epoch: int, life: int) -> None:
        """Does nothing: the specification Controller checks this."""

    def _set_factor(self, factor: int) -> None:
        """Follow the replication factor, on which a derived minimum depends."""
        if factor != self.factor:
            self.factor = factor
            self.settings_changed(self.terms)

    def settings_changed(self, terms: ElectionSettings) -> None:
        """Switch to the instance of the specification for the topic's new settings. Raising `MinIsr` does not add
        electable replicas, so the increase is added to the specification's count of missing candidates."""
        self.terms = terms
        min_isr = min_isr_in_force(terms.chosen_min_isr, self.factor)
        spec, state = module(self.brokers, terms._replace(chosen_min_isr=min_isr)), self.walk.state
        self.was_always_synced &= terms.synced
        raised, self.min_insync = min_isr - self.min_insync, min_isr
        if raised > 0:
            counts = self.walk["count"]
            state = spec.state(state, count=Fn({**counts, "missing": counts["missing"] + raised}))
        if spec is not self.walk.spec:
            self.walk = Walk(spec, self.walk.name, state, self.count)
