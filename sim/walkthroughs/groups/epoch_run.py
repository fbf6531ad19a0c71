"""This module sends random heartbeats and commits to a consumer or streams group, and compares it with a model.

The members are careless: they repeat old epochs, keep what they must give up, leave out fields and take each other's
instance ids. After each operation the response, the description and the history must be those of the model.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from odradek.core.errors import Refused
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.scripted.members import LEAVES, PAUSES
from odradek.sim.walkthroughs.client import OpenTransaction
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.groups.client import (
    COORDINATOR_METRICS,
    GROUP,
    LONG_SESSIONS,
    PARTITIONS,
    TOPIC,
    GroupClient,
    offsets_fetch,
)
from odradek.sim.walkthroughs.groups.epoch_model import EpochModel, EpochModelMember, MemberFields, Task, Tasks
from odradek.sim.walkthroughs.sandbox import Sandbox

MAX_SIZE: Final = 4
MEMBER_IDS: Final = ("a", "b", "c", "d", "e", "f")
INSTANCE_IDS: Final = (None, None, "left", "right")
EVENTS_KEPT: Final = 5
USUAL_INTERVAL_MS, WAITING_INTERVAL_MS = 5000, 500
OPERATIONS_PER_START: Final = 80


class Heartbeat(NamedTuple):
    """The content of a heartbeat of either protocol."""

    member_id: str
    epoch: int
    fields: MemberFields
    owned: Tasks | None


class EpochRun(ABC):
    """One group of the type `kind`, its model, and the random operations on both."""

    def __init__(self, sandbox: Sandbox, kind: str) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        self.kind = kind
        settings = {**LONG_SESSIONS, f"group.{kind}.max.size": MAX_SIZE, "group.consumer.migration.policy": "upgrade"}
        limits = {
            "group_history": EVENTS_KEPT,
            "shard_history_min": 60,
            "shard_work_per_step": self.rng.choice((6, 1000)),
        }
        self.client = GroupClient(sandbox, settings, nodes=1, limits=limits)
        self.transaction = OpenTransaction(self.client, PARTITIONS[0])
        self.model = EpochModel(MAX_SIZE)
        self.description: Any = None
        """The group as it was described after the last request."""
        self.epoch_inputs: dict[str, object] = {}
        """The result of `inputs` when the group epoch began."""
        self.weights: dict[Callable[[], None], float] = {self.join: 4, self.stay: 14, self.leave: 3, self.commit: 3}
        """The operations, each with its frequency."""

    def play(self) -> None:
        model, client = self.model, self.client
        first_epoch = model.epoch
        self.join()
        for _ in range(3):
            for operation in self.rng.choices(list(self.weights), list(self.weights.values()), k=OPERATIONS_PER_START):
                operation()
            metrics = client.cluster.metrics()
            prefix = f"{COORDINATOR_METRICS}{self.kind}_group"
            actual = (metrics.series(f"{prefix}_count"), metrics.value(f"{prefix}_rebalance_count"))
            self.sandbox.expect("the metrics", actual, ({f"state={model.state.lower()}": 1}, model.epoch - first_epoch))
            first_epoch = model.epoch
            self.restart()
        for member_id in list(model.members):
            self.heartbeat(Heartbeat(member_id, LEAVES, {}, None))
        self.transaction.end(commit=True)
        client.delete_all_groups()

    def restart(self) -> None:
        self.client.cluster.crash()
        self.client.groups()  # This waits until the coordinator has loaded its groups.
        self.model.events.clear()
        self.model.moved.clear()
        self.description = self.describe()
        self.compare()

    # Operations --------------------------------------------------------------------------------------------------

    def join(self) -> None:
        paused = [member for member in self.model.members.values() if member.epoch == PAUSES]
        member_id = self.rng.choice([*MEMBER_IDS, *(member.id for member in paused)])
        fields = self.draw_fields(member_id)
        if instance := self.rng.choice(INSTANCE_IDS):
            fields["instance_id"] = instance
        if paused and self.sandbox.happens(0.7):
            fields = paused[0].fields | dict(self.rng.sample(list(fields.items()), self.rng.randint(0, 2)))
        self.heartbeat(Heartbeat(member_id, 0, fields, frozenset()))

    def stay(self) -> None:
        member = self.draw_member()
        fields = dict(member.fields)
        if self.sandbox.happens(0.15):
            fields.update([self.rng.choice(list(self.draw_fields(member.id).items()))])
        if self.sandbox.happens(0.05):
            fields["instance_id"] = "left"
        fields = {name: value for name, value in fields.items() if self.sandbox.happens(0.7)}
        self.heartbeat(Heartbeat(member.id, max(self.draw_epoch(member), 1), fields, self.draw_owned(member)))

    def leave(self) -> None:
        member = self.draw_member()
        if "instance_id" in member.fields and not member.is_classic and self.sandbox.happens(0.8):
            self.heartbeat(Heartbeat(member.id, PAUSES, {"instance_id": member.fields["instance_id"]}, None))
        else:
            self.heartbeat(Heartbeat(member.id, LEAVES, {}, None))

    def commit(self) -> None:
        """Commit an offset of `TOPIC` with and without a transaction, and fetch it, in the name of a member."""
        rng, model = self.rng, self.model
        member = self.draw_member()
        task = Task(*rng.choice(PARTITIONS))
        since = member.held.get(task, member.epoch)
        sender = messages.Membership(
            GROUP, member.id, rng.choice((-1, 0, since - 1, since, since, member.epoch, member.epoch + 1))
        )
        if self.sandbox.happens(0.25):
            sender = messages.Membership(GROUP, "", rng.choice((-1, -1, 0)), rng.choice(INSTANCE_IDS))
        offsets = {(TOPIC, task.number): 1}
        version = rng.choice((8, 9, 9))
        self.client.check(
            txn_messages.commit(self.transaction.producer, sender, offsets), model.commit_error(sender, task, None)
        )
        self.client.check(messages.commit(sender, offsets), model.commit_error(sender, task, version), version)
        fetch = offsets_fetch(GROUP, member_id=sender.member or None, member_epoch=sender.generation)
        fetch.require_stable = False
        self.client.check(fetch, model.fetch_error(sender.member or None, sender.generation))

    def draw_member(self, *, classic: bool = False) -> EpochModelMember:
        """Draw a member, mostly one of this protocol, and sometimes one that the group does not have."""
        members = list(self.model.members.values())
        fitting = [member for member in members if member.is_classic == classic]
        if fitting and self.sandbox.happens(0.9):
            return self.rng.choice(fitting)
        return self.rng.choice([*members, EpochModelMember("stranger", {})])

    def draw_epoch(self, member: EpochModelMember) -> int:
        return self.rng.choice([member.epoch] * 10 + [member.previous_epoch] * 3 + [member.epoch - 1, member.epoch + 1])

    def draw_owned(self, member: EpochModelMember) -> Tasks | None:
        some = frozenset(task for task in sorted({*member.held, *member.target}) if self.sandbox.happens())
        return self.rng.choice([frozenset(member.assigned)] * 3 + [frozenset(member.held), some, None])

    # The comparison ----------------------------------------------------------------------------------------------

    @contextmanager
    def exchange(self, request: Any, version: int) -> Iterator[Any]:
        """Send a request, and yield its response. The block applies the request to the model, and raises `Refused` if
        the response must have an error."""
        response = self.client.call(request, version)
        self.description = self.describe()
        error = ""
        try:
            yield response
        except Refused as refused:
            error = refused.code.name
        self.sandbox.expect(f"the error for {type(request).__name__}", errors_in(response), error)
        self.compare()

    def heartbeat(self, sent: Heartbeat) -> None:
        model = self.model
        with self.exchange(self.request(sent), self.rng.randint(0, 1)) as response:
            if sent.epoch == 0:
                earlier = model.join(EpochModelMember(sent.member_id, sent.fields))
            member = model.find(sent.member_id, sent.fields.get("instance_id"))
            if sent.epoch > 0:
                model.check_epoch(member, sent.epoch, sent.owned)
                earlier = member.fields
                member.fields = earlier | sent.fields
            if sent.epoch == PAUSES:
                model.pause(member)
            elif sent.epoch == LEAVES:
                self.remove(member)
            else:
                before = frozenset(member.assigned)
                self.refresh(self.cause_of_epoch(member, earlier))
                model.reconcile(member, sent.owned)
                interval_ms = WAITING_INTERVAL_MS if self.waits(member) else USUAL_INTERVAL_MS
                self.sandbox.expect(
                    f"the interval for {sent}", (errors_in(response), response.heartbeat_interval_ms), ("", interval_ms)
                )
                self.check_response(
                    sent, response, has_news=sent.epoch != member.epoch or member.assigned.keys() != before
                )
            self.sandbox.expect(
                "the member and its epoch", (response.member_id, response.member_epoch), (member.id, member.epoch)
            )

    def waits(self, member: EpochModelMember) -> bool:
        """Whether the member gets the short heartbeat interval."""
        return member.waits

    def remove(self, member: EpochModelMember) -> None:
        model = self.model
        del model.members[member.id]
        member.epoch = LEAVES
        model.events.append("member left")
        self._begin_epoch("member left")
        if not model.members:
            model.target_epoch = model.epoch

    def _begin_epoch(self, cause: str) -> None:
        self.model.epoch += 1
        self.model.events.append(cause)
        self.epoch_inputs = self.inputs()

    def refresh(self, cause: str = "") -> None:
        """Begin an epoch if there is a cause, or `inputs` has changed. Judge and adopt the target of a new epoch."""
        model = self.model
        changes = [f"{name} changed" for name, value in self.inputs().items() if value != self.epoch_inputs.get(name)]
        if cause or changes:
            self._begin_epoch(cause or changes[0])
        if model.epoch > model.target_epoch:
            targets = {member.member_id: self.tasks_in(member.target_assignment) for member in self.description.members}
            actual = (self.description.assignment_epoch, sorted(targets))
            self.sandbox.expect("the epoch and the members of the target", actual, (model.epoch, sorted(model.members)))
            self.judge_targets(targets)
            for member_id, target in targets.items():
                model.members[member_id].target = target
            model.target_epoch = model.epoch
            model.events.append("generation begun")

    def compare(self) -> None:
        """Compare the description and the history with the model."""
        expect, model, group = self.sandbox.expect, self.model, self.description
        history = self.client.history()
        events = [fields.get("why", text) for _, text, fields in history["events"]]
        expect(
            "the latest events",
            (history["dropped"] + len(events), events),
            (len(model.events), model.events[-EVENTS_KEPT:]),
        )
        expect("the group of the history", (history["type"], history["members"]), (self.kind, len(model.members)))
        expect(
            "the state and the epochs",
            (group.group_state, group.group_epoch, group.assignment_epoch),
            (model.state, model.epoch, model.target_epoch),
        )
        expect("the members", sorted(member.member_id for member in group.members), sorted(model.members))
        for shown in group.members:
            member = model.members[shown.member_id]
            actual = (shown.member_epoch, shown.instance_id, shown.rack_id, self.tasks_in(shown.target_assignment))
            expect(
                f"the member {member.id}",
                actual,
                (member.epoch, member.fields.get("instance_id"), member.fields.get("rack_id"), member.target),
            )
            self.check_description(shown, member)
        self._compare_readers(history["partitions"])

    def _compare_readers(self, entries: list[list[Any]]) -> None:
        """The history must show a standstill for exactly those partitions of `TOPIC` that no member may read."""
        running = [member for member in self.model.members.values() if member.epoch != PAUSES]
        readers = {task: member.id for member in running for task in member.assigned}
        shown = {
            Task(topic, index): owner if still_ms is None else None for topic, index, owner, still_ms, *_ in entries
        }
        for task in sorted({*shown, *self.model.moved}):
            if task.name == TOPIC and task.is_active:
                self.sandbox.expect(
                    f"the reader of {task} in the history", shown.get(task, "unknown"), readers.get(task)
                )

    # What differs between the types of group ---------------------------------------------------------------------

    @abstractmethod
    def draw_fields(self, member_id: str) -> MemberFields:
        """Draw the fields with which a dynamic member joins."""

    @abstractmethod
    def request(self, sent: Heartbeat) -> Any:
        """Build the request for a heartbeat."""

    @abstractmethod
    def describe(self) -> Any:
        """Request the description of the group."""

    @abstractmethod
    def tasks_in(self, assignment: Any) -> Tasks:
        """Return the tasks of an assignment in a description."""

    @abstractmethod
    def inputs(self) -> dict[str, object]:
        """Return the facts outside the group whose change begins an epoch."""

    @abstractmethod
    def cause_of_epoch(self, member: EpochModelMember, earlier: MemberFields | None) -> str:
        """Return why the change from the member's `earlier` fields begins an epoch; empty if it begins none."""

    @abstractmethod
    def judge_targets(self, targets: dict[str, Tasks]) -> None:
        """Check the promises of the assignor. The model still has the previous targets."""

    @abstractmethod
    def check_response(self, sent: Heartbeat, response: Any, *, has_news: bool) -> None:
        """Check the response to an accepted heartbeat. `has_news` is whether the epoch or the assignment is new."""

    @abstractmethod
    def check_description(self, shown: Any, member: EpochModelMember) -> None:
        """Check the fields of a described member that only this type of group has."""
