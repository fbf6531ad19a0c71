"""This module keeps the topics of the target in step with those of the source.

In each round it creates the missing copies, adds partitions, and copies settings. It releases the topics that were
promoted, or taken over by another mirror.

Invariant: a topic of the target that is not a copy of this source is never changed. Nothing is ever deleted.
"""

from collections.abc import Mapping, Sequence
from itertools import batched

from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client import settings
from odradek.core.features.mirroring.client.clusters import ClusterMetadata, TopicMetadata
from odradek.core.features.mirroring.client.copies import PartitionCopy, TopicCopy
from odradek.core.features.mirroring.client.flow import DIVERGENCE_ADVICE
from odradek.core.features.mirroring.client.interface import (
    BROKER_WAIT_MS,
    RetriableMirrorError,
    Script,
    error_text,
    send_request,
)
from odradek.core.features.mirroring.client.state import (
    BACKOFF,
    JOINS,
    SETTINGS_EVERY,
    MirrorNotice,
    MirrorState,
    NameFilter,
)
from odradek.core.types import MS, NO_TOPIC_ID, TopicId
from odradek.core.wire import mirrors as wire
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic

LANE = "topics"
TOPICS_AT_ONCE = 100
RETRY_MS = 500

Described = Mapping[str, wire.DescribedMirror]


def describe_at(target: ClusterMetadata, lane: str, node: int | None = None) -> Script[dict[str, wire.DescribedMirror]]:
    """Describe the topics of the target that are or were mirrored; with `node`, also the partitions that this broker
    leads. Raises `RetriableMirrorError`."""
    described: dict[str, wire.DescribedMirror] = {}
    first: tuple[str | None, int] = ("", 0)
    while first[0] is not None:
        request = wire.DescribeMirrorsRequest(
            with_partitions=node is not None, first_topic=first[0], first_partition=first[1]
        )
        response = yield from send_request(
            target.anywhere(lane, request) if node is None else target.at(node, lane, request)
        )
        for topic in response.topics:
            topic.partitions = (
                (*described[topic.name].partitions, *topic.partitions) if topic.name in described else topic.partitions
            )
            described[topic.name] = topic
        first = response.next_topic, response.next_partition
    return described


def mismatch(source: ClusterMetadata, name: str, cluster_id: str, topic_id: TopicId) -> str:
    """Return a message that explains why the source's topic of this name is not the topic that was copied, or "" if it
    is the same topic."""
    if source.id != cluster_id:
        return f"it is a copy from cluster {cluster_id}, and the source is cluster {source.id}"
    if name not in source.topics:
        return (
            "the source has deleted the topic, or hides it from this user: delete it here with its records, "
            "or promote --force, which ends the copying for good"
        )
    if topic_id not in (NO_TOPIC_ID, source.topics[name].id):
        return f"the source has deleted the topic and made it anew: {DIVERGENCE_ADVICE}"
    return ""


def is_internal(name: str, topic: TopicMetadata | None) -> bool:
    """Whether a topic holds the state of the cluster itself.  Such a topic is never copied."""
    return name in INTERNAL_TOPICS or name == "__remote_log_metadata" or (topic is not None and topic.internal)


def is_chosen(name_filter: NameFilter, name: str, topic: TopicMetadata | None) -> bool:
    """Whether the mirror copies this topic.

    Vendors give their own topics names that begin with two underscores, and so does Debezium.  Such a topic is copied
    only if a pattern other than `*` includes it.
    """
    explicit = [pattern for pattern in name_filter.included if pattern != "*"]
    if name.startswith("__") and not (explicit and NameFilter(explicit).has(name)):
        return False
    return name_filter.has(name) and not is_internal(name, topic)


def _is_tiered(change: wire.MirrorChange) -> bool:
    return any(setting.name == "remote.storage.enable" for setting in change.configs)


class TopicFollower:
    """The script that follows the topics of the source, with the state that it keeps between rounds."""

    def __init__(self, state: MirrorState) -> None:
        self._state = state
        self._cluster_id: str | None = None
        self._gone: dict[str, bool] = {}
        """The topics that this process will not write again, with True for those that were promoted."""
        self._warnings: list[str] = []
        self._refused: dict[str, str] = {}
        """Why topics could not be created in this round."""
        self._untiered: set[str] = set()
        """The topics that the target refused to create with tiered storage, perhaps because it has no object store."""

    def follow(self) -> Script[None]:
        state = self._state
        while not state.ended:
            self._warnings, pause_ms = [], state.plan.interval_ms
            try:
                if (yield from self._round()):
                    pause_ms = BACKOFF.first_ms
                state.set_warnings(LANE, self._warnings)
                state.set_warnings("retriable error", ())
            except RetriableMirrorError as retriable_error:
                state.set_warnings("retriable error", [str(retriable_error)])
                pause_ms = min(pause_ms, RETRY_MS)
            if any(not topic.copies or topic.settings_at is None for topic in state.topics.values()):
                pause_ms = min(pause_ms, RETRY_MS)
            if any(copy.failures > 2 for copy in state.idle):  # The broker that responded may be cut off.
                state.source.try_next_broker()
                state.target.try_next_broker()
            yield pause_ms

    def _round(self) -> Script[bool]:
        """Bring the topics of the target in step with the source once, and return whether any was changed.

        The target is read first, so that a promotion is noticed also while the source is gone.
        """
        state = self._state
        yield from state.target.refresh(LANE)
        described = yield from describe_at(state.target, LANE)
        self._release_topics(described)
        if state.ended:
            return False
        yield from state.source.refresh(LANE)
        if self._cluster_id is None:
            self._cluster_id = state.source.id
        if state.source.id != self._cluster_id:
            self._end(f"the source was cluster {self._cluster_id}, and is now cluster {state.source.id}")
            return False
        self._refused = {}
        changed = yield from self._attach(described)
        state.refused_topics = self._refused
        self._compare(described)
        changed |= yield from self._grow(described)
        yield from self._copy_settings()
        self._release_topics(described)
        return changed

    def _end(self, failure: str) -> None:
        self._state.ended, self._state.failure = True, failure

    def _release_topics(self, described: Described) -> None:
        state = self._state
        for name, mirror in described.items():
            topic, promoted = state.topics.get(name), mirror.state != wire.MIRRORING
            if topic is not None and (
                mirror.generation > topic.generation or (promoted and mirror.generation == topic.generation)
            ):
                self._drop(topic)
                self._gone[name] = promoted
                what = "was promoted" if promoted else "was taken over by another mirror"
                state.notices.append(MirrorNotice(f"topic {name} {what}", warning=not promoted))
            elif topic is None and promoted and mirror.source_cluster_id == self._cluster_id and self._chosen(name):
                self._gone[name] = True
        self._gone = {name: promoted for name, promoted in self._gone.items() if name in described}
        if self._gone and not state.topics and not self._unattached(described):
            self._end("" if all(self._gone.values()) else "another mirror has taken over the topics")

    def _drop(self, topic: TopicCopy) -> None:
        for copy in self._state.topics.pop(topic.name).copies:
            self._state.stop(copy)

    def _chosen(self, name: str) -> bool:
        return is_chosen(self._state.plan.topics, name, self._state.source.topics.get(name))

    def _unattached(self, described: Described) -> list[str]:
        """Return the topics that this mirror process must still attach, that is, claim at the target with a new
        generation that fences earlier mirrors. These are topics that the target lacks, and copies that an earlier
        process has left."""
        state = self._state
        missing = [name for name in state.source.topics if name not in described and name not in state.target.topics]
        left = [
            name
            for name, mirror in described.items()
            if mirror.state == wire.MIRRORING
            and mirror.source_cluster_id == self._cluster_id
            and name not in state.topics
        ]
        return [name for name in (*missing, *left) if self._chosen(name) and name not in self._gone]

    def _compare(self, described: Described) -> None:
        """Stop copying the partitions whose source topic has changed, or whose leader has changed at the source or the
        target."""
        state = self._state
        for name, topic in state.topics.items():
            topic.problem = mismatch(state.source, name, state.source.id, topic.source_id)
            for copy in [copy for copy in topic.copies if copy.running]:
                source, target = state.source.leader(copy.partition), state.target.leader(copy.partition)
                if topic.problem or source[1] > copy.leader_epoch or target[0] != copy.target_node:
                    state.make_idle(copy, "")
        for name in filter(self._chosen, state.source.topics):
            if name in described and described[name].source_cluster_id != state.source.id:
                self._warnings.append(f"topic {name} is not copied: the target has it from another source")
            elif name in state.target.topics and name not in described and name not in state.topics:
                self._warnings.append(f"topic {name} is not copied: the target has a topic of this name")
        if not state.topics and not self._gone and not any(map(self._chosen, state.source.topics)):
            self._warnings.append("the source has no topic to copy yet")

    def _attach(self, described: Described) -> Script[bool]:
        state, attached = self._state, False
        for name in [name for name in state.topics if name not in described]:
            self._drop(state.topics[name])  # It was deleted at the target, which may have another of this name.
        for names in batched(self._unattached(described), TOPICS_AT_ONCE):
            changes = yield from self._creations([name for name in names if name not in described])
            for mirror in [described[name] for name in names if name in described]:
                changes[mirror.name] = wire.MirrorChange(
                    generation=mirror.generation, source_topic_id=mirror.source_topic_id
                )
            for name, change in changes.items():
                change.name, change.operation = name, wire.ATTACH
                change.owner, change.source_cluster_id = state.plan.owner, state.source.id
            if not changes:
                continue
            request = wire.AlterMirrorsRequest(topics=tuple(changes.values()))
            for result in (yield from send_request(state.target.anywhere(LANE, request))).topics:
                name = result.name
                if not result.error_code:
                    state.topics[name] = TopicCopy(name, result.generation, changes[name].source_topic_id)
                    state.notices.append(
                        MirrorNotice(f"topic {name} {'goes on' if name in described else 'was created'}")
                    )
                    attached = True
                elif result.error_code == ErrorCode.INVALID_CONFIG and _is_tiered(changes[name]):
                    self._untiered.add(name)
                    why = error_text(result.error_code, result.error_message)
                    state.notices.append(
                        MirrorNotice(f"topic {name} is copied without tiered storage: {why}", warning=True)
                    )
                    attached = True  # The next round follows at once.
                elif result.error_code != ErrorCode.PRODUCER_FENCED:
                    why = error_text(result.error_code, result.error_message)
                    self._refuse(name, f"the target: {why}")
        return attached

    def _refuse(self, name: str, why: str) -> None:
        self._warnings.append(f"topic {name} is not copied: {why}")
        self._refused[name] = f"the topic is not created: {why}"

    def _creations(self, names: Sequence[str]) -> Script[dict[str, wire.MirrorChange]]:
        """Build the changes that create these topics at the target. A topic whose settings cannot be read is left out,
        because a default could delete its records."""
        state, changes = self._state, dict[str, wire.MirrorChange]()
        if not names:
            return changes
        listing = state.target.anywhere(LANE, DescribeClusterRequest(include_fenced_brokers=True), lowest=2)
        brokers = len((yield from send_request(listing)).brokers)
        for name, values in (yield from settings.read_values(state.source, LANE, names)).items():
            if isinstance(values, str):
                self._refuse(name, f"its settings cannot be read: {values}")
                continue
            at_source = state.source.topics[name]
            replicas = state.plan.replicas or min(at_source.replicas, brokers)
            configs = settings.changes_for_copy(values, replicas, None)
            if name not in self._untiered:
                configs |= settings.tiering(values)
            changes[name] = wire.MirrorChange(
                generation=0,
                source_topic_id=at_source.id,
                num_partitions=len(at_source.leaders),
                replication_factor=replicas,
                configs=tuple([wire.MirrorSetting(name=key, value=value) for key, value in configs.items()]),
            )
            if left := [key for key in settings.left_out(values) if key not in configs]:
                state.notices.append(
                    MirrorNotice(f"topic {name}: these settings are not copied: {', '.join(left)}", warning=True)
                )
        return changes

    def _grow(self, described: Described) -> Script[bool]:
        state, to_grow = self._state, []
        for name, topic in state.topics.items():
            if name not in described:
                continue
            has, at_source = described[name].num_partitions, state.source.topics.get(name)
            needs = has if at_source is None or topic.problem else len(at_source.leaders)
            for number in range(len(topic.copies), min(has, needs)):
                topic.copies.append(PartitionCopy(topic, number))
                state.idle[topic.copies[-1]] = None
            if has < needs:
                to_grow.append(CreatePartitionsTopic(name=name, count=needs, assignments=None))
            elif has > needs:
                self._warnings.append(f"topic {name} has {has} partitions at the target, and {needs} at the source")
        grown = False
        for some in batched(to_grow, TOPICS_AT_ONCE):
            request = CreatePartitionsRequest(topics=tuple(some), timeout_ms=BROKER_WAIT_MS)
            for result in (yield from send_request(state.target.anywhere(LANE, request))).results:
                if not result.error_code:
                    grown = True
                elif result.error_code != ErrorCode.INVALID_PARTITIONS:
                    why = error_text(result.error_code, result.error_message)
                    self._warnings.append(f"topic {result.name} does not get its new partitions: {why}")
        return grown

    def _copy_settings(self) -> Script[None]:
        state = self._state
        old = state.now.mono - SETTINGS_EVERY * state.plan.interval_ms * MS
        names = [
            name
            for name, topic in state.topics.items()
            if name in state.target.topics
            and not topic.problem
            and (topic.settings_at is None or topic.settings_at <= old or topic.earlier_retention is not None)
        ]
        at_source = yield from settings.read_values(state.source, LANE, names)
        at_target = yield from settings.read_values(state.target, LANE, names)
        changes, failures = {}, {}
        for name in names:
            topic, source, target = state.topics[name], at_source[name], at_target[name]
            if isinstance(source, str) or isinstance(target, str):
                failures[name] = source if isinstance(source, str) else str(target)
                continue
            topic.learn_retention(
                settings.delete_retention_ms(source), settings.delete_retention_ms(target), state.now.wall
            )
            topic.settings_at = state.now.mono
            values = settings.changes_for_copy(source, state.target.topics[name].replicas, target)
            if topic.earlier_retention and settings.delete_retention_ms(source) > settings.delete_retention_ms(target):
                values.pop(settings.DELETE_RETENTION, None)  # A new process must still find the lower value.
            if values:
                changes[name] = values
        failures |= yield from settings.change_values(state.target, LANE, changes)
        if names:
            state.set_warnings(
                "settings", [f"the settings of topic {n} are not copied: {why}" for n, why in failures.items()]
            )
        state.shorten_pause(JOINS, 0)
