"""This module warns when a group begins after the start of an added partition, or of a recreated topic.

No single node sees that. The leader knows where a consumer begins, but a Fetch names no group. The coordinator knows
the group, but not whether its consumer resets to the start or to the end. So the two are joined by the consumer's
identity, which is its user, host and client id:

1. A consumer sends OffsetFetch when it is assigned a partition. The coordinator remembers its identity and its group.
2. The leader reports the first fetch of each partition on each connection to all brokers.
3. The coordinator warns if that is the group's first fetch in such a partition, and lies after the start of the log.

All of this is in memory and decides nothing, so a lost report or a new coordinator only costs a warning.

Invariant: the tables are bounded, and a group gets at most one warning for a partition.
"""

from collections import OrderedDict
from typing import Final, NamedTuple

from odradek.core.base.client_notes import NAME_BYTES_MAX, ClientIdentity, cut
from odradek.core.base.emulation_notes import Hazard, hazard_note
from odradek.core.base.machine import Out
from odradek.core.cluster.inter_broker import InterBrokerClient
from odradek.core.cluster.links import RequestFailure
from odradek.core.connections.session import Call
from odradek.core.features.skips.ports import SkipServices
from odradek.core.replica.topic import Topic
from odradek.core.types import ConnId, Now, Offset, TopicId, TopicPartition
from odradek.core.wire.first_fetches import FirstFetch, ReportFirstFetchesRequest, ReportFirstFetchesResponse

LANE: Final = "first fetches"
REPORT_TIMEOUT_MS: Final = 5_000

REPORTED_MAX: Final = 1_000
"""The most first fetches in one report. Further ones of the same step are dropped."""
GROUP_TOPICS_MAX: Final = 2_000
ASSIGNMENTS_MAX: Final = 5_000
"""Each table forgets its oldest entries beyond its limit."""
GROUPS_PER_CLIENT_MAX: Final = 8
"""The most groups that one identity is remembered for in one partition. Many clients keep the default client id."""


class GroupTopic:
    """What the coordinator knows of one group in one topic."""

    __slots__ = ("begun", "is_recreated", "known_partitions", "topic_id")

    def __init__(self, topic_id: TopicId, known_partitions: int, is_recreated: bool) -> None:
        self.topic_id = topic_id
        self.known_partitions = known_partitions
        """The number of partitions when the group began to read the topic. Those from this number on were added."""
        self.is_recreated = is_recreated
        """Whether the group has read a deleted topic of the same name."""
        self.begun = 0
        """The bit set of the partitions in which the group has fetched, or has an offset."""

    def hazard(self, partition: int) -> Hazard | None:
        """Return why the group should read this partition from its start; None if its reset policy may decide."""
        if self.is_recreated:
            return Hazard.RECREATED_TOPIC
        return Hazard.ADDED_PARTITION if partition >= self.known_partitions else None


class Assignment(NamedTuple):
    """A partition whose committed offset a client has requested. The topic may have been recreated since."""

    client: ClientIdentity
    topic: str
    partition: int


class SkipWatch:
    """The part of one node in the watch, both as a leader and as a coordinator."""

    __slots__ = ("_broker", "_group_topics", "_groups", "_unreported")

    def __init__(self, broker: SkipServices) -> None:
        self._broker = broker
        self._unreported: list[FirstFetch] = []
        self._group_topics: OrderedDict[tuple[str, str], GroupTopic] = OrderedDict()
        """By the names of the group and the topic."""
        self._groups: OrderedDict[Assignment, dict[str, ConnId]] = OrderedDict()
        """The groups for which a client has requested an offset, each with the connection of that request."""

    # The leader --------------------------------------------------------------------------------------------------

    def fetched(self, call: Call, partition: TopicPartition, start: Offset, offset: Offset) -> None:
        """Queue the report that a connection has fetched a partition for the first time."""
        if len(self._unreported) < REPORTED_MAX:
            user, host, client_id = _identity(call)
            self._unreported.append(
                FirstFetch(
                    user=user,
                    host=host,
                    client_id=client_id,
                    topic_id=partition.topic_id,
                    partition_index=partition.partition,
                    log_start_offset=start,
                    fetch_offset=offset,
                )
            )
            self._broker.timers.set(self, call.received)

    def expire(self, now: Now, out: Out) -> None:
        """Report the queued fetches to every broker, because any of them may be the coordinator."""
        request = ReportFirstFetchesRequest(fetches=tuple(self._unreported))
        self._unreported = []
        for node in self._broker.metadata.image.live_brokers():
            if node != self._broker.config.node_id:
                InterBrokerClient(self._broker, node, LANE).send_request(request, REPORT_TIMEOUT_MS, self, now, out)
        self.judge(request, out)

    def on_response(self, body: ReportFirstFetchesResponse, now: Now, out: Out) -> None:
        """A report needs no result."""

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """A report is not repeated."""

    # The coordinator ---------------------------------------------------------------------------------------------

    def offset_requested(
        self, call: Call, group: str, topic: Topic, partition: int, has_offset: bool, known_partitions: int
    ) -> None:
        """Remember that a consumer is about to read a partition. `known_partitions` is the number of partitions that
        the topic had when the group's offsets in it were written, or its present number."""
        if len(group) > NAME_BYTES_MAX or not 0 <= partition < len(topic.leaders):
            return
        state = self._group_topic(group, topic)
        state.known_partitions = min(state.known_partitions, known_partitions)
        assignment = Assignment(_identity(call), topic.name, partition)
        groups = self._groups.pop(assignment, {})
        # A consumer that ran while its topic was recreated may have committed its old position in the new topic.
        was_running = groups.pop(group, None) == call.session.conn
        if has_offset and not (was_running and state.is_recreated):
            state.begun |= 1 << partition
        self._groups[assignment] = dict([*groups.items(), (group, call.session.conn)][-GROUPS_PER_CLIENT_MAX:])
        if len(self._groups) > ASSIGNMENTS_MAX:
            self._groups.popitem(last=False)

    def judge(self, report: ReportFirstFetchesRequest, out: Out) -> None:
        """Warn of those of the reported fetches with which a group of this coordinator has skipped records."""
        for fetch in report.fetches[:REPORTED_MAX]:
            if (topic := self._broker.topics_by_id.get(bytes(fetch.topic_id))) is not None:
                self._judge(fetch, topic, out)

    def _judge(self, fetch: FirstFetch, topic: Topic, out: Out) -> None:
        index = fetch.partition_index
        assignment = Assignment(ClientIdentity(fetch.user, fetch.host, fetch.client_id), topic.name, index)
        states = {
            group: self._group_topic(group, topic)
            for group, conn in self._groups.get(assignment, {}).items()
            if conn in self._broker.sessions  # A consumer that has closed cannot be the one that fetches.
        }
        waiting = {group: state for group, state in states.items() if not state.begun >> index & 1}
        if not waiting:
            return
        # Of several groups with one identity, the first to request its offset is taken to be the first to fetch.
        group, state = next(iter(waiting.items()))
        state.begun |= 1 << index
        hazard = state.hazard(index)
        # One of them may be a new group, which is free to begin at the end.
        are_all_at_risk = all(other.hazard(index) for other in waiting.values())
        if hazard is not None and are_all_at_risk and fetch.fetch_offset > fetch.log_start_offset:
            out.do(hazard_note(hazard, group, topic.name, index, fetch.log_start_offset, fetch.fetch_offset - 1))

    def _group_topic(self, group: str, topic: Topic) -> GroupTopic:
        """Return the state of a group in a topic. It begins anew when the topic has been recreated."""
        state = self._group_topics.pop((group, topic.name), None)
        if state is None or state.topic_id != topic.id:
            state = GroupTopic(topic.id, len(topic.leaders), is_recreated=state is not None)
        self._group_topics[group, topic.name] = state
        if len(self._group_topics) > GROUP_TOPICS_MAX:
            self._group_topics.popitem(last=False)
        return state


def _identity(call: Call) -> ClientIdentity:
    return ClientIdentity._make(map(cut, call.identity))
