"""This walkthrough compares a consumer group with a model, while members of both protocols send random requests."""

from collections.abc import Iterable
from typing import Any, Final

from odradek.core.errors import ErrorCode, Refused
from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequestTopicPartitions
from odradek.core.wire.membership import HeartbeatRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest
from odradek.core.wire.narrowing import narrowed
from odradek.sim.checkers import consumer_protocol
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.malformed import CONSUMER
from odradek.sim.clients.scripted.members import named_partitions
from odradek.sim.clients.scripted.requests import classic_leave, topic_creation, topic_growth
from odradek.sim.walkthroughs.groups.client import (
    GROUP,
    LONG_MS,
    PARTITIONS,
    TOPIC,
    classic_join,
    partitions_in,
    subscription,
)
from odradek.sim.walkthroughs.groups.epoch_model import EpochModelMember, MemberFields, Task, Tasks
from odradek.sim.walkthroughs.groups.epoch_run import INSTANCE_IDS, EpochRun, Heartbeat
from odradek.sim.walkthroughs.members import topic_names
from odradek.sim.walkthroughs.sandbox import Sandbox

TOPICS: Final = (TOPIC, "payments", "refunds")
NAMES, ASSIGNOR = "subscribed_topic_names", "server_assignor"


class ConsumerRun(EpochRun):
    """A consumer group. Its migration policy keeps it from becoming a classic group."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox, "consumer")
        self.client.create_topic("payments", len(PARTITIONS))
        self.weights |= {
            self.grow_topic: 0.6,
            self.join_classic: 5,
            self.sync_classic: 3,
            self.stay_classic: 4,
            self.leave_classic: 1.5,
        }

    def draw_fields(self, member_id: str) -> MemberFields:
        rng = self.rng
        names = tuple(sorted(rng.sample(TOPICS, rng.choice((1, 2, 3, 3)))))
        fields = {NAMES: names, "rebalance_timeout_ms": LONG_MS + rng.randrange(2)}
        # The only node is in neither of these racks, so they must not affect the assignment.
        optional = {"rack_id": rng.choice(("east", "west")), ASSIGNOR: rng.choice(("uniform", "range"))}
        return fields | {name: value for name, value in optional.items() if self.sandbox.happens(0.7)}

    def request(self, sent: Heartbeat) -> Any:
        request = CONSUMER(group_id=GROUP, member_id=sent.member_id, member_epoch=sent.epoch, **sent.fields)
        if sent.owned is not None:
            topics = self.client.cluster.image.topics
            request.topic_partitions = tuple(
                ConsumerGroupHeartbeatRequestTopicPartitions(
                    topic_id=topics[task.name].topic_id, partitions=(task.number,)
                )
                for task in sorted(sent.owned)
            )
        return request

    def describe(self) -> Any:
        return self.client.call(ConsumerGroupDescribeRequest(group_ids=(GROUP,))).groups[0]

    def tasks_in(self, assignment: Any) -> Tasks:
        return frozenset(Task(*partition) for partition in partitions_in(assignment))

    def waits(self, member: EpochModelMember) -> bool:
        """A member also waits for a missing topic, because the whole run is shorter than the limit on that wait."""
        return member.waits or not self.client.cluster.image.topics.keys() >= set(member.fields[NAMES])

    def _subscribers(self, topic: str) -> list[str]:
        return [member.id for member in self.model.members.values() if topic in member.fields[NAMES]]

    def _subscribed_topics(self) -> dict[str, int]:
        return {name: size for name, size in self.client.topics().items() if self._subscribers(name)}

    def inputs(self) -> dict[str, object]:
        return {"topics": self._subscribed_topics()}

    def _assignor(self, replaced: dict[str, MemberFields]) -> str:
        """Return the assignor of the majority, if some members had other fields."""
        votes = [replaced.get(member.id, member.fields).get(ASSIGNOR) for member in self.model.members.values()]
        return "range" if votes.count("range") > votes.count("uniform") else "uniform"

    def cause_of_epoch(self, member: EpochModelMember, earlier: MemberFields | None) -> str:
        if earlier is None:
            return "member joined"
        if earlier[NAMES] != member.fields[NAMES]:
            return "member changed its subscription"
        if self._assignor({member.id: earlier}) != self._assignor({}):
            return "assignor changed"
        return "member changed its rack" if earlier.get("rack_id") != member.fields.get("rack_id") else ""

    def _flaw(self, targets: dict[str, Tasks]) -> str:
        """Return which promise of the assignor a target assignment breaks; empty if it keeps all."""
        sizes = self._subscribed_topics()
        owners = {task: member_id for member_id, target in targets.items() for task in target}
        if not len(owners) == sum(sizes.values()) == sum(map(len, targets.values())):
            return "a partition does not have exactly one owner"
        is_range = self._assignor({}) == "range"
        joined: dict[object, list[str]] = {}
        for topic, size in sizes.items():
            subscribers = self._subscribers(topic)
            readers = [owners.get(Task(topic, index), "") for index in range(size)]
            if not set(readers) <= set(subscribers):
                return f"an owner does not subscribe to {topic}"
            loads = {name: readers.count(name) if is_range else len(targets[name]) for name in subscribers}
            if max(loads[name] for name in readers) > min(loads.values()) + 1:
                return f"{topic} is not balanced"
            if is_range and joined.setdefault((size, *subscribers), readers) != readers:
                return f"{topic} has other owners than a topic that it can be joined with"
        return ""

    def judge_targets(self, targets: dict[str, Tasks]) -> None:
        actual = (self.description.assignor_name, self._flaw(targets))
        self.sandbox.expect("the assignor and the flaw of its target", actual, (self._assignor({}), ""))
        previous = {member.id: member.target for member in self.model.members.values()}
        self.sandbox.require(targets == previous or self._flaw(previous), "partitions move without a need")

    def check_response(self, sent: Heartbeat, response: Any, *, has_news: bool) -> None:
        is_full = sent.owned is not None and {NAMES, "rebalance_timeout_ms"} <= sent.fields.keys()
        actual = response.assignment and sorted(named_partitions(topic_names(self.client.cluster), response.assignment))
        promised = _partitions(self.model.members[sent.member_id].assigned) if has_news or is_full else None
        self.sandbox.expect(f"the assignment for {sent.member_id}", actual, promised)

    def check_description(self, shown: Any, member: EpochModelMember) -> None:
        actual = (partitions_in(shown.assignment), shown.subscribed_topic_names, shown.member_type)
        self.sandbox.expect(
            f"the member {member.id}",
            actual,
            (_partitions(member.held), member.fields[NAMES], int(not member.is_classic)),
        )

    def grow_topic(self) -> None:
        topic = self.rng.choice(TOPICS)
        size = self.client.topics().get(topic)
        self.client.change(topic_growth(topic, size + 1) if size else topic_creation(topic, 1, {}))

    # Members with the classic protocol ---------------------------------------------------------------------------

    def _find_classic(self, request: Any, generation: int | None = None) -> EpochModelMember:
        member = self.model.find(request.member_id, request.group_instance_id)
        if not member.is_classic:
            raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
        if generation not in (None, member.epoch):
            raise Refused(ErrorCode.ILLEGAL_GENERATION)
        return member

    def _classic_sender(self) -> dict[str, Any]:
        member = self.draw_member(classic=True)
        instance = member.fields.get("instance_id") if self.sandbox.happens(0.9) else "left"
        return {
            "group_id": GROUP,
            "member_id": member.id,
            "group_instance_id": instance,
            "generation_id": self.draw_epoch(member),
        }

    def join_classic(self) -> None:
        rng, model = self.rng, self.model
        if not model.members:
            return  # An empty group would become classic.
        known = self.draw_member(classic=True)
        member_id = known.id if self.sandbox.happens(0.85 if known.is_classic else 0.3) else ""
        drawn = known.fields
        if not (member_id and known.is_classic and self.sandbox.happens(0.8)):
            drawn = self.draw_fields(member_id) | {"instance_id": rng.choice(INSTANCE_IDS)}
        fields = {name: drawn[name] for name in (NAMES, "rack_id", "instance_id") if drawn.get(name)}
        instance = fields.get("instance_id")
        owned = (self.draw_owned(known) if member_id else None) or frozenset()
        metadata = subscription(fields[NAMES], [*_partitions(owned), ("absent", 0)], rack_id=fields.get("rack_id", ""))
        request = classic_join(
            GROUP, {"range": metadata, "sticky": metadata}, member_id=member_id, group_instance_id=instance
        )
        version = 9 if instance else rng.choice((3, 3, 4))
        with self.exchange(request, version) as response:
            model.check_size(member_id, instance)
            if member_id in model.members or (member_id and instance):
                self._find_classic(request)
            if not member_id and version == 4:
                raise Refused(ErrorCode.MEMBER_ID_REQUIRED)
            member_id = member_id or response.member_id
            earlier = model.join(EpochModelMember(member_id, fields, is_classic=True))
            member = model.members[member_id]
            self.refresh(self.cause_of_epoch(member, earlier))
            model.reconcile(member, owned)
            promised = JoinGroupResponse(
                generation_id=member.epoch, protocol_type="consumer", protocol_name="range", member_id=member_id
            )
            self.sandbox.expect("the response to JoinGroup", response, narrowed(promised, version))

    def sync_classic(self) -> None:
        protocol_type = self.rng.choice((None, "consumer") * 3 + ("other",))
        protocol = self.rng.choice((None, "range", "sticky") * 2 + ("other",))
        request = SyncGroupRequest(protocol_type=protocol_type, protocol_name=protocol, **self._classic_sender())
        with self.exchange(request, 5) as response:
            member = self._find_classic(request, request.generation_id)
            if "other" in (protocol_type, protocol):
                raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
            if member.epoch < self.model.target_epoch and not member.revoking:
                raise Refused(ErrorCode.REBALANCE_IN_PROGRESS)
            actual = (response.protocol_name, sorted(consumer_protocol.assigned(response.assignment)))
            self.sandbox.expect(
                "the response to SyncGroup", actual, (protocol or "range", _partitions(member.assigned))
            )

    def stay_classic(self) -> None:
        request = HeartbeatRequest(**self._classic_sender())
        with self.exchange(request, 4):
            member = self._find_classic(request, request.generation_id)
            self.refresh()
            can_gain = any(self.model.is_free(task, member) for task in member.target - member.assigned.keys())
            if member.epoch < self.model.epoch or can_gain:
                raise Refused(ErrorCode.REBALANCE_IN_PROGRESS)

    def leave_classic(self) -> None:
        """Remove a member of either protocol, by its id or by its instance id."""
        member_id = self.draw_member(classic=self.sandbox.happens()).id
        instance = self.rng.choice(INSTANCE_IDS)
        version = 3 if instance else self.rng.choice((2, 3))
        if instance and self.sandbox.happens(0.7):
            member_id = ""
        request = (
            classic_leave(GROUP, member_id, instance)
            if version == 3
            else LeaveGroupRequest(group_id=GROUP, member_id=member_id)
        )
        with self.exchange(request, version):
            holder = self.model.holder(instance)
            self.remove(holder if holder and not member_id else self.model.find(member_id, instance))


def _partitions(tasks: Iterable[Task]) -> list[NamedPartition]:
    return sorted((task.name, task.number) for task in tasks)


def consumer_group_follows_model(sandbox: Sandbox) -> None:
    """A consumer group raises its epoch exactly when it has a cause, and computes balanced targets that move nothing
    without a need. It reconciles and fences the members of both protocols as KIP-848 says, also after a restart."""
    ConsumerRun(sandbox).play()
