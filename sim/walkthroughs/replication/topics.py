"""These walkthroughs create, grow and delete topics at a real controller, and check where their replicas are placed."""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.wire import topics
from odradek.core.wire.metadata import MetadataRequest
from odradek.sim.clients.scripted.requests import topic_creation, topic_growth
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.kafka_numbers import USE_DEFAULT
from odradek.sim.walkthroughs.replication.peers import NODE, ONLY_CONTROLLER, Caller, RealNode, first_error, in_turn
from odradek.sim.walkthroughs.replication.scripted_brokers import ScriptedBroker, assigned_topic
from odradek.sim.walkthroughs.sandbox import Sandbox

NAME_CHARS_MAX: Final = 249
NAMES: Final = ("a.b", "a_b", "c.d_e", "c_d.e", "F-9", "x" * NAME_CHARS_MAX)
INVALID_NAMES: Final = ("", ".", "..", "x" * (NAME_CHARS_MAX + 1), "a b", "\u00e4", "__cluster_metadata")
LIVE: Final = 2
FENCED: Final = 3
UNREGISTERED: Final = 9
BROKERS: Final = (NODE, LIVE, FENCED)
INVALID_REPLICAS: Final = ((), (LIVE, LIVE), (LIVE, UNREGISTERED), (FENCED,))
PER_REQUEST: Final = 4
PER_CLUSTER: Final = 10
"""These two limit the number of partitions."""
DEFAULT: Final = 2
"""The default number of partitions, and of replicas."""
NO_ID: Final = bytes(16)
CREATE_NAMES_IDS_SINCE: Final = 7
"""The first version of CreateTopics whose response has the topic id."""


class Shape(NamedTuple):
    partitions: int
    replicas: int


def _are_invalid(assignment: Sequence[Sequence[int]], factor: int) -> bool:
    return any(replicas in INVALID_REPLICAS or len(replicas) != factor for replicas in assignment)


class ModelledTopics:
    """A real node, and the topics that it must have. Each operation sends one random request for a few topics."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        settings = {"num.partitions": DEFAULT, "default.replication.factor": DEFAULT, "limits.partitions": PER_CLUSTER}
        self.node = RealNode(sandbox, settings, {"partitions_per_request": PER_REQUEST, "metadata_snapshot_bytes": 999})
        self.admin = Caller(self.node, PORT)
        ScriptedBroker(self.node, LIVE).join()
        ScriptedBroker(self.node, FENCED).register()
        self.shapes: dict[str, Shape] = {}
        self.ids: dict[str, bytes] = {}

    def compare(self) -> None:
        listed = self.admin.call(MetadataRequest(topics=None)).topics
        shown = {topic.name: [len(partition.replica_nodes) for partition in topic.partitions] for topic in listed}
        promised = {name: [shape.replicas] * shape.partitions for name, shape in self.shapes.items()}
        self.sandbox.expect("the number of replicas of each partition", shown, promised)
        self.ids = {topic.name: bytes(topic.topic_id) for topic in listed}

    def _usually(self, usual: Sequence[Any], rare: Sequence[Any]) -> Any:
        return self.rng.choice(rare if not usual or self.sandbox.happens(0.12) else usual)

    def _draw_assignment(self, count: int, factor: int) -> list[tuple[int, ...]]:
        rare = (*INVALID_REPLICAS, BROKERS, (LIVE,))
        return [self._usually([tuple(self.rng.sample(BROKERS, factor))], rare) for _ in range(count)]

    def _exceeds_limits(self, draft: dict[str, Shape], added: int) -> bool:
        """`draft` has the topics as the earlier entries of the same request have left them."""
        total = added + sum(shape.partitions for shape in draft.values())
        return total > min(PER_CLUSTER, PER_REQUEST + sum(shape.partitions for shape in self.shapes.values()))

    def _draw_topic(self) -> topics.CreatableTopic:
        name = self._usually([name for name in NAMES if name not in self.shapes], NAMES)
        if self.sandbox.happens():
            count = self._usually((USE_DEFAULT, 1, 1, PER_REQUEST), (-2, 0, PER_REQUEST + 1))
            return topic_creation(
                name, count, {}, self._usually((USE_DEFAULT, 1, len(BROKERS)), (-2, 0, len(BROKERS) + 1))
            ).topics[0]
        topic = assigned_topic(name, self._draw_assignment(self.rng.randint(1, 2), self.rng.randint(1, 2))).topics[0]
        topic.assignments[0].partition_index = self._usually((0,), (1,))
        topic.num_partitions = self._usually((USE_DEFAULT,), (1,))
        topic.replication_factor = self._usually((USE_DEFAULT,), (1,))
        return topic

    def _create_in(self, draft: dict[str, Shape], topic: topics.CreatableTopic) -> ErrorCode:
        """Return the error that one entry of CreateTopics must get. Without one, add its topic to `draft`."""
        name = topic.name
        numbers = (topic.num_partitions, topic.replication_factor)
        assignment = [entry.broker_ids for entry in topic.assignments]
        indexes = [entry.partition_index for entry in topic.assignments]
        shape = Shape(*(DEFAULT if number == USE_DEFAULT else number for number in numbers))
        if assignment:
            shape = Shape(len(assignment), len(assignment[0]))
        error = first_error(
            (name == "__cluster_metadata", ErrorCode.INVALID_REQUEST),
            (name in draft, ErrorCode.TOPIC_ALREADY_EXISTS),
            (name in INVALID_NAMES, ErrorCode.INVALID_TOPIC_EXCEPTION),
            (re.split("[._]", name) in [re.split("[._]", other) for other in draft], ErrorCode.INVALID_TOPIC_EXCEPTION),
            (assignment and numbers != (USE_DEFAULT, USE_DEFAULT), ErrorCode.INVALID_REQUEST),
            (indexes != list(range(len(indexes))), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
            (_are_invalid(assignment, shape.replicas), ErrorCode.INVALID_REPLICA_ASSIGNMENT),
            (shape.replicas < 1, ErrorCode.INVALID_REPLICATION_FACTOR),
            (shape.partitions < 1, ErrorCode.INVALID_PARTITIONS),
            (shape.partitions > PER_REQUEST, ErrorCode.POLICY_VIOLATION),
            (shape.replicas > len(BROKERS), ErrorCode.INVALID_REPLICATION_FACTOR),
            (self._exceeds_limits(draft, shape.partitions), ErrorCode.POLICY_VIOLATION),
        )
        if not error:
            draft[name] = shape
        return error

    def create(self, *wanted: topics.CreatableTopic) -> None:
        wanted = wanted or tuple(self._draw_topic() for _ in range(self.rng.randint(1, 3)))
        request = topics.CreateTopicsRequest(topics=wanted, timeout_ms=0, validate_only=self.sandbox.happens(0.3))
        draft = dict(self.shapes)
        counts = Counter(topic.name for topic in wanted)
        errors = {
            topic.name: ErrorCode.INVALID_REQUEST if counts[topic.name] > 1 else self._create_in(draft, topic)
            for topic in wanted
        }
        version = self._usually((CREATE_NAMES_IDS_SINCE,), range(2, CREATE_NAMES_IDS_SINCE))
        results = self.admin.call(request, version).topics
        self._conclude(request, results, errors, draft)
        for result in results:
            if version == CREATE_NAMES_IDS_SINCE and not result.error_code:
                shown = (result.topic_id, Shape(result.num_partitions, result.replication_factor))
                self.sandbox.expect("a created topic", shown, (self.ids.get(result.name, NO_ID), draft[result.name]))

    def grow(self) -> None:
        """A topic grows only to a higher count, with one valid assignment for each new partition, and within the
        limits."""
        names = [self._usually(list(self.shapes), NAMES) for _ in range(self.rng.randint(1, 2))]
        request = topics.CreatePartitionsRequest(validate_only=self.sandbox.happens(0.4))
        draft = dict(self.shapes)
        errors = {}
        for name in names:
            shape = draft.get(name, Shape(partitions=1, replicas=1))
            added = self.rng.choice((-1, 0, 1, 1, 1, 2, 3, PER_REQUEST))
            topic = topics.CreatePartitionsTopic(name=name, count=shape.partitions + added, assignments=None)
            is_misassigned = False
            if self.sandbox.happens():
                assignment = self._draw_assignment(added + self.rng.choice((-1, 0, 0, 0, 1)), shape.replicas)
                topic.assignments = tuple(topics.CreatePartitionsAssignment(broker_ids=ids) for ids in assignment)
                is_misassigned = _are_invalid(assignment, shape.replicas)
            request.topics += (topic,)
            is_miscounted = topic.assignments is not None and len(topic.assignments) != added
            errors[name] = first_error(
                (names.count(name) > 1, ErrorCode.INVALID_REQUEST),
                (name not in draft, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
                (added < 1, ErrorCode.INVALID_PARTITIONS),
                (is_miscounted, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
                (self._exceeds_limits(draft, added), ErrorCode.POLICY_VIOLATION),
                (is_misassigned, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
            )
            if not errors[name]:
                draft[name] = shape._replace(partitions=topic.count)
        self._conclude(request, self.admin.call(request, self.rng.randint(0, 3)).results, errors, draft)

    def _conclude(self, request: Any, results: Any, errors: dict[str, ErrorCode], draft: dict[str, Shape]) -> None:
        shown = [(result.name, result.error_code) for result in results]
        self.sandbox.expect(f"the results of {request}", shown, list(errors.items()))
        if not request.validate_only:
            self.shapes = draft
        self.compare()

    def delete(self) -> None:
        """Name one topic once or twice: by its name, by its id, by both or by neither."""
        name = self.rng.choice([*self.shapes, self.rng.choice(NAMES)])
        topic_id = self.ids.get(name, self.rng.randbytes(16))
        by_name = (name, NO_ID)
        by_id = (None, topic_id)
        forms = [by_name, by_id, (name, topic_id), (None, NO_ID)]
        entries = self.rng.choices(forms, weights=(3, 3, 1, 1), k=self.rng.randint(1, 2))
        errors = []
        for entry, count in Counter(entries).items():
            unknown = ErrorCode.UNKNOWN_TOPIC_ID if entry == by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            error = first_error(
                (count > 1 or entry not in (by_name, by_id), ErrorCode.INVALID_REQUEST),
                (name not in self.ids, unknown),
                (name not in self.shapes, ErrorCode.INVALID_REQUEST),
            )
            errors.append(error)
            if not error:
                del self.shapes[name]
        if entries == [by_name]:
            response = self.admin.call(topics.DeleteTopicsRequest(topic_names=(name,)), self.rng.randint(1, 5))
        else:
            states = tuple(topics.DeleteTopicState(name=text, topic_id=uuid) for text, uuid in entries)
            response = self.admin.call(topics.DeleteTopicsRequest(topics=states))
        self.sandbox.expect(f"deleting {entries}", [result.error_code for result in response.responses], errors)
        self.compare()


def _topics_follow_the_model(sandbox: Sandbox) -> None:
    """Each topic of a CreateTopics, CreatePartitions or DeleteTopics request succeeds or gets Kafka's error on its
    own. Metadata then shows exactly the changes that succeeded without `validate_only`, also after a crash."""
    model = ModelledTopics(sandbox)
    # Each invalid count, index, assignment and name is tried once, before the drawn requests.
    for count, factor in ((-2, 1), (0, 1), (1, -2), (1, 0), (1, len(BROKERS) + 1)):
        model.create(*topic_creation("a.b", count, {}, factor).topics)
    for indexes in ((0, 0), (0, 2)):
        (topic,) = assigned_topic("a.b", [(LIVE,), (LIVE,)]).topics
        topic.assignments[0].partition_index, topic.assignments[1].partition_index = indexes
        model.create(topic)
    invalid: list[list[tuple[int, ...]]] = [[(LIVE,), BROKERS], [(LIVE,)] * (PER_REQUEST + 1)]
    invalid += [[replicas] for replicas in INVALID_REPLICAS]
    for assignment in invalid:
        model.create(*assigned_topic("a.b", assignment).topics)
    model.create(*(topic_creation(name, partitions=1, settings={}).topics[0] for name in (*INVALID_NAMES, *NAMES)))
    for _ in range(2):
        for _ in range(25):
            model.delete()
            model.create()
            model.grow()
        model.node.crash()
        model.compare()


def _create(admin: Caller, name: str, count: int, factor: int, error: ErrorCode = ErrorCode.NONE) -> Any:
    request = topic_creation(name, count, {}, factor)
    request.timeout_ms = 0
    return admin.expect(request, error).topics[0]


def _internal_topics_are_protected(sandbox: Sandbox) -> None:
    """An internal topic gets the shape that its own settings name, even in a cluster at its limit of partitions. It is
    compacted and synced, and can neither grow nor be deleted. With `delete.topic.enable=false` no topic can."""
    prefixes = {
        "__consumer_offsets": "offsets.topic",
        "__transaction_state": "transaction.state.log",
        "__share_group_state": "share.coordinator.state.topic",
    }
    drawn = sandbox.rng.sample([Shape(partitions=3, replicas=1), Shape(partitions=4, replicas=3)], 2)
    shapes = dict(zip(prefixes, (Shape(partitions=2, replicas=2), *drawn), strict=True))
    settings = {**ONLY_CONTROLLER, "limits.partitions": 1}
    for name, prefix in prefixes.items():
        settings[f"{prefix}.num.partitions"] = shapes[name].partitions
        settings[f"{prefix}.replication.factor"] = shapes[name].replicas
        settings[f"{prefix}.segment.bytes"] = shapes[name].partitions << 20
    node = RealNode(sandbox, settings)
    admin = Caller(node)
    for broker in (2, 3, 4):
        ScriptedBroker(node, broker).join()
    # A setting needs a value, and an ordinary topic must keep the limit on partitions.
    without_value = topic_creation("orders", partitions=1, settings={"retention.ms": 1})
    without_value.topics[0].configs[0].value = None
    admin.expect(without_value, ErrorCode.INVALID_CONFIG)
    _create(admin, "orders", count=1, factor=1)
    _create(admin, "beyond-the-limit", count=1, factor=1, error=ErrorCode.POLICY_VIOLATION)
    for name, shape in shapes.items():
        # An internal topic cannot be made unsafe. It is created beyond the limit, and stays as it is.
        for unsafe in ({"cleanup.policy": "delete"}, {"durability": "replicated"}):
            admin.expect(topic_creation(name, USE_DEFAULT, unsafe), ErrorCode.INVALID_CONFIG)
        created = _create(admin, name, USE_DEFAULT, USE_DEFAULT)
        sandbox.expect(f"the shape of {name}", (created.num_partitions, created.replication_factor), shape)
        promised = {
            "cleanup.policy": "compact",
            "durability": "sync",
            "segment.bytes": str(shape.partitions << 20),
            "min.insync.replicas": "1" if name == "__consumer_offsets" else str(min(2, shape.replicas)),
        }
        shown = {config.name: config.value for config in created.configs if config.name in promised}
        sandbox.expect(f"the settings of {name}", shown, promised)
        admin.expect(topic_growth(name, count=9), ErrorCode.INVALID_REQUEST)
        admin.expect(topics.DeleteTopicsRequest(topic_names=(name,)), ErrorCode.INVALID_REQUEST, version=5)
    node.restart(settings={"delete.topic.enable": "false"})
    admin.expect(topics.DeleteTopicsRequest(topic_names=("orders",)), ErrorCode.TOPIC_DELETION_DISABLED, version=5)


def topics_change_by_the_rules(sandbox: Sandbox) -> None:
    """Topics are created, grown and deleted by Kafka's rules, and internal topics by stricter ones."""
    in_turn(sandbox, _topics_follow_the_model, _internal_topics_are_protected)


def replicas_are_spread(sandbox: Sandbox) -> None:
    """The replicas of a new partition are on different machines, and on as many racks as possible. Live brokers lead
    equally many partitions of a topic, also after it has grown, and a new topic never begins on the broker that leads
    the most. A fenced broker follows only where its rack or its machine is needed, however it has stopped."""
    node = RealNode(sandbox, ONLY_CONTROLLER)
    admin = Caller(node)
    twins, never_unfenced, stopped = (2, 3), 7, 8  # The twins share a machine.
    racks = dict.fromkeys(twins, "a") | {4: "b", 5: "b", 6: "c", never_unfenced: "c", stopped: "d"}
    machine_count = len(racks) - 1
    rack_count = len(set(racks.values()))
    brokers = {number: ScriptedBroker(node, number, rack) for number, rack in racks.items()}
    for number in twins:
        brokers[number].features["odradek.machine"] = (5, 5)
    # A topic needs a live broker.
    brokers[never_unfenced].register()
    _create(admin, "all-fenced", count=1, factor=1, error=ErrorCode.INVALID_REPLICATION_FACTOR)
    brokers[stopped].join()
    _create(admin, "handed-over", count=1, factor=1)
    brokers[stopped].heartbeat(want_shut_down=True)
    brokers[stopped].heartbeat(want_fence=True)
    live = [brokers[number].join().node for number in racks if number not in (never_unfenced, stopped)]
    # No partition may have two replicas on one machine.
    _create(admin, "too-few-machines", count=1, factor=machine_count + 1, error=ErrorCode.INVALID_REPLICATION_FACTOR)
    admin.expect(assigned_topic("one-machine", [twins]), ErrorCode.INVALID_REPLICA_ASSIGNMENT)
    led = Counter(dict.fromkeys(live, 0))
    for number in range(30):
        name = f"topic{number}"
        factor = 1 + number % machine_count
        count = sandbox.rng.choice((1, 1, 2, 7, 13))
        _create(admin, name, count, factor)
        admin.expect(topic_growth(name, count + sandbox.rng.randint(1, 2)))
        partitions = node.image.topics[name].partitions
        for partition in partitions:
            replicas = partition.replicas
            sandbox.expect(
                f"the racks of {replicas}", len({racks[replica] for replica in replicas}), min(factor, rack_count)
            )
            machines = {twins[0] if replica in twins else replica for replica in replicas}
            sandbox.expect(f"the machines of {replicas}", len(machines), factor)
            # The stopped broker is needed to reach all racks, and the other fenced one to reach all machines.
            needed = {
                broker
                for broker, least_factor in ((stopped, rack_count), (never_unfenced, machine_count))
                if factor >= least_factor
            }
            sandbox.expect(f"the brokers of {replicas} that are down", set(replicas) - set(live), needed)
            sandbox.expect(f"the ISR of {replicas}", set(partition.isr), set(replicas) & set(live))
        # The leaders are spread evenly, and the first one is not the broker that leads the most.
        leaders = [int(partition.replicas[0]) for partition in partitions]
        shares = [leaders.count(broker) for broker in live]
        sandbox.require(max(shares) - min(shares) <= 1, f"the leaders of a topic are {leaders}")
        second_most = sorted(led.values())[-2]
        sandbox.require(led[leaders[0]] <= second_most, f"a topic begins on {leaders[0]}, and the loads are {led}")
        led.update(leaders)
        if count > 10 and factor > 2:
            followers = {replica for partition in partitions for replica in partition.replicas[1:]}
            sandbox.require(followers.issuperset(live), f"only {followers} follow in a large topic")
