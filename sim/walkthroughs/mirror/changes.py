"""This walkthrough compares AlterMirrors and DescribeMirrors with their contract in `core/wire/mirrors.py`."""

from collections.abc import Iterable
from itertools import product
from typing import Any, Final

import attrs

from odradek.core.errors import ErrorCode, Refused
from odradek.core.wire import mirrors as wire
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.walkthroughs.client import SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.metrics import label_text
from odradek.sim.walkthroughs.mirror.appends import check_appends
from odradek.sim.walkthroughs.mirror.batches import mirror_change
from odradek.sim.walkthroughs.sandbox import MARGIN_MS, Sandbox

PARTITIONS: Final = 2
REFUSALS_KEPT_MS: Final = 30_000


@attrs.define
class ModelTopic:
    """What the contract says about one topic."""

    state: int = wire.NOT_MIRRORED
    generation: int = 0
    attached_by: wire.MirrorChange = attrs.Factory(wire.MirrorChange)
    resets: list[int] = attrs.Factory(lambda: [0] * PARTITIONS)
    starts: list[int] = attrs.Factory(lambda: [0] * PARTITIONS)


def _check_partitions(change: wire.MirrorChange) -> None:
    indexes = [start.partition_index for start in change.partitions]
    if not set(indexes) <= set(range(PARTITIONS)):
        raise Refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    has_bad_offset = any(start.start_offset not in range(2**62 + 1) for start in change.partitions)
    if len(set(indexes)) != len(indexes) or (has_bad_offset and change.operation != wire.PROMOTE):
        raise Refused(ErrorCode.INVALID_REQUEST)


class Model:
    """The topics of a cluster, as the accepted changes leave them."""

    def __init__(self) -> None:
        self.topics = {"plain": ModelTopic()}
        self.generation = 0

    def apply(self, change: wire.MirrorChange) -> None:
        """Carry out a change, or raise `Refused` with its error."""
        topic = self.topics.get(change.name)
        if change.operation == wire.ATTACH:
            self._attach(topic, change)
        elif change.operation not in (wire.RESET, wire.PROMOTE):
            raise Refused(ErrorCode.INVALID_REQUEST)
        elif topic is None:
            raise Refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        elif topic.state == wire.MIRRORING:
            self._reset_or_promote(topic, change)
        elif change.operation == wire.RESET:
            raise Refused(ErrorCode.PRODUCER_FENCED)
        elif topic.state == wire.NOT_MIRRORED:
            raise Refused(ErrorCode.INVALID_REQUEST)

    def _attach(self, topic: ModelTopic | None, change: wire.MirrorChange) -> None:
        if len(change.source_cluster_id) > 255:
            raise Refused(ErrorCode.INVALID_REQUEST)
        if change.name == GROUP_COORDINATOR[0]:
            raise Refused(ErrorCode.INVALID_TOPIC_EXCEPTION)
        if topic is not None:
            if topic.state != wire.MIRRORING:
                raise Refused(ErrorCode.TOPIC_ALREADY_EXISTS)
            if change.source_cluster_id != topic.attached_by.source_cluster_id:
                raise Refused(ErrorCode.INCONSISTENT_CLUSTER_ID)
            if change.source_topic_id != topic.attached_by.source_topic_id:
                raise Refused(ErrorCode.INCONSISTENT_TOPIC_ID)
            if change.owner == topic.attached_by.owner:
                return
        if change.generation not in (wire.ANY, topic.generation if topic else 0):
            raise Refused(ErrorCode.PRODUCER_FENCED)
        if topic is None:
            _check_partitions(change)
            if change.replication_factor > 1:
                raise Refused(ErrorCode.INVALID_REPLICATION_FACTOR)
            topic = self.topics[change.name] = ModelTopic(wire.MIRRORING)
            for start in change.partitions:
                topic.starts[start.partition_index] = start.start_offset
        self.generation += 1
        topic.generation = self.generation
        topic.attached_by = change

    def _reset_or_promote(self, topic: ModelTopic, change: wire.MirrorChange) -> None:
        promotes = change.operation == wire.PROMOTE
        if change.generation != topic.generation and not (promotes and change.generation == wire.ANY):
            raise Refused(ErrorCode.PRODUCER_FENCED)
        _check_partitions(change)
        for start in change.partitions:
            missed = topic.resets[start.partition_index] - start.resets
            is_repeated = missed == 1 and start.start_offset == topic.starts[start.partition_index] and not promotes
            if missed and not is_repeated:
                raise Refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
        if promotes:
            topic.state = wire.PROMOTING
            return
        for start in change.partitions:
            topic.resets[start.partition_index] = start.resets + 1
            topic.starts[start.partition_index] = start.start_offset


def _variants(topic: ModelTopic) -> list[dict[str, Any]]:
    """Return the ways in which the fields of a change differ from the usual ones."""

    def start(offset: int, index: int = 0, missed: int = 0) -> wire.MirrorStart:
        resets = topic.resets[index % PARTITIONS] - missed
        return wire.MirrorStart(partition_index=index, resets=resets, start_offset=offset)

    starts = [start(offset) for offset in (-1, 0, 2**62, 2**62 + 1)]
    starts += [start(3, -1), start(3, PARTITIONS), start(topic.starts[0], missed=1), start(77, missed=1)]
    pairs = [(start(9), start(4, 1)), (start(5), start(5)), (start(6), start(6, 1, missed=-1))]
    return [
        *({"partitions": (start,)} for start in starts),
        *({"partitions": pair} for pair in pairs),
        *({"generation": generation} for generation in (wire.ANY, topic.generation + 1)),
        *({"source_cluster_id": "c" * length} for length in (255, 256)),
        {"owner": topic.attached_by.owner, "generation": 0},
        {"source_topic_id": b"x" * 16},
        {"replication_factor": 2},
        {"num_partitions": -1},
    ]


def _alter(client: SandboxClient, model: Model, changes: list[wire.MirrorChange]) -> None:
    """Send changes, and compare their results, and then the description of their topics, with the model."""
    sandbox = client.sandbox
    results = client.once(wire.AlterMirrorsRequest(topics=tuple(changes))).topics
    promised = {}
    for change, result in zip(changes, results, strict=True):
        try:
            model.apply(change)
            code = ErrorCode.NONE
        except Refused as refused:
            code = refused.code
        topic = model.topics.get(change.name, ModelTopic())
        sandbox.expect(
            f"the result of {change}",
            (result.error_code, result.state, result.generation),
            (code, topic.state, topic.generation),
        )
        if topic.state == wire.PROMOTING:
            topic.state = wire.PROMOTED
        if topic.state != wire.NOT_MIRRORED:
            logs = [
                (resets, start, start, topic.state == wire.PROMOTED)
                for resets, start in zip(topic.resets, topic.starts, strict=True)
            ]
            promised[change.name] = (topic.state, topic.generation, logs)
    sandbox.sleep(100)
    request = wire.DescribeMirrorsRequest(topics=tuple(change.name for change in changes), with_partitions=True)
    described = {
        mirror.name: (
            mirror.state,
            mirror.generation,
            [(log.resets, log.log_start_offset, log.end_offset, log.sealed) for log in mirror.partitions],
        )
        for mirror in client.succeed(request).topics
    }
    sandbox.expect(f"the topics after {changes[0]}", described, promised)


def mirror_requests_follow_model(sandbox: Sandbox) -> None:
    """Each operation, with each valid and invalid value, has the result of the contract on a topic in each state. A
    refused change leaves no trace, and the bounds of a request hold exactly."""
    rng = sandbox.rng
    cluster = SandboxCluster(sandbox, {"num.partitions": PARTITIONS}, nodes=1, limits={"partitions_per_request": 4})
    client, model = SandboxClient(cluster, "odradek-mirror"), Model()
    client.create_topic("plain", PARTITIONS)

    def change_of(name: str, operation: int, variant: int = -1) -> wire.MirrorChange:
        topic = model.topics.get(name, ModelTopic())
        usual: dict[str, Any] = {
            "generation": topic.generation,
            "owner": rng.randbytes(16),
            "num_partitions": PARTITIONS,
        }
        return mirror_change(name, operation, **usual | _variants(topic)[variant])

    for operation in (wire.ATTACH, wire.PROMOTE):
        _alter(client, model, [change_of("promoted", operation)])
    cases = [*product((wire.ATTACH, wire.RESET, wire.PROMOTE), range(len(_variants(ModelTopic())))), (3, -1)]
    copy = "promoted"
    for number, (operation, variant) in enumerate(rng.sample(cases, len(cases))):
        if model.topics[copy].state != wire.MIRRORING:
            copy = f"copy{number}"
            _alter(client, model, [change_of(copy, wire.ATTACH)])
        names = (copy, "plain", "promoted", GROUP_COORDINATOR[0], f"missing{number}")
        _alter(client, model, [change_of(name, operation, variant) for name in names])
    cluster.crash()
    _alter(client, model, [change_of(name, 3) for name in model.topics])
    mirrored = [name for name, topic in model.topics.items() if topic.state == wire.MIRRORING]
    resets = {
        label_text(topic=name, partition=index): count
        for name in mirrored
        for index, count in enumerate(model.topics[name].resets)
    }
    sandbox.expect("the metric of resets", cluster.metrics().series("odradek_mirror_resets"), resets)

    def promote(names: Iterable[str]) -> list[int]:
        changes = tuple(mirror_change(name, wire.PROMOTE, wire.ANY) for name in names)
        return [result.error_code for result in client.once(wire.AlterMirrorsRequest(topics=changes)).topics]

    sandbox.expect(
        "the errors for a topic that is named twice", promote(mirrored[:1] * 2), [ErrorCode.INVALID_REQUEST] * 2
    )
    for count, code in ((250, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION), (251, ErrorCode.INVALID_REQUEST)):
        sandbox.expect(f"the errors for {count} topics", set(promote(map(str, range(count)))), {code})
    sandbox.expect(
        "the errors for too many partitions", promote(mirrored[:3]), [0, 0, ErrorCode.THROTTLING_QUOTA_EXCEEDED]
    )
    client.change(topic_growth(mirrored[2], 5))
    sandbox.expect("the error for one large topic", promote(mirrored[2:3]), [0])
    _check_descriptions(client, sorted(model.topics.keys() - {"plain"})[-2:])
    for name in model.topics:
        client.delete_topic(name)
    check_appends(client)


def _check_descriptions(client: SandboxClient, last_names: list[str]) -> None:
    """Check where a page of DescribeMirrors begins, and which reports about refused topics it has."""
    sandbox = client.sandbox
    for with_partitions, first, promised in (
        (True, 1, [[1], [0, 1]]),
        (True, -1, [[0, 1], [0, 1]]),
        (False, 1, [[], []]),
    ):
        page = client.succeed(
            wire.DescribeMirrorsRequest(
                with_partitions=with_partitions, first_topic=last_names[0], first_partition=first
            )
        )
        indexes = [
            [status.partition_index for status in topic.partitions[:PARTITIONS] if status.partition_index < PARTITIONS]
            for topic in page.topics
        ]
        sandbox.expect(f"the last page from partition {first} on", (indexes, page.next_topic), (promised, None))

    def report(names: Iterable[str], problem: str = "why", generation: int = wire.NOT_CREATED, entries: int = 1) -> str:
        partitions = (wire.MirrorAppend(problem=problem),) * entries
        topics = tuple(
            wire.MirrorAppendTopic(name=name, generation=generation, partitions=partitions) for name in names
        )
        return errors_in(client.once(wire.AppendMirrorsRequest(topics=topics)))

    def refused(**fields: Any) -> list[str]:
        return [topic.name for topic in client.succeed(wire.DescribeMirrorsRequest(**fields)).refused_topics]

    many = list(map(str, range(1000)))
    sandbox.expect(
        "the errors for 1000 and 1001 partitions",
        [report(many), report(["x"], entries=1001)],
        ["UNKNOWN_TOPIC_OR_PARTITION", "INVALID_REQUEST"],
    )
    sandbox.sleep(1000)
    report(["0", "plain"])
    report(["without-problem"], problem="")
    report(["with-generation"], generation=1)
    report(["without-partitions"], entries=0)
    sandbox.expect("the newest refused topics", refused(), [*many[2:], "0"])
    sandbox.expect("the refused topics on other pages", refused(first_topic="z") + refused(topics=("0",)), [])
    sandbox.sleep(REFUSALS_KEPT_MS - MARGIN_MS)
    sandbox.expect("the refused topics whose reports are recent", refused(), ["0"])
