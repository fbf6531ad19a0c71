"""This is the part of the workload `namesakes` for plans that emulate Kafka, where a group has no offset in an added
partition. When the faults are over, a consumer starts to read that partition at offset 1, and so skips a record.

Invariant (SkipIsWarned): the group's coordinator then warns of the skipped record, whichever node leads the partition.
"""

from collections.abc import Generator
from typing import Any, Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import EMULATED_HAZARD
from odradek.core.types import TopicId
from odradek.sim.checkers.model import NamedPartition, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.contents import codes
from odradek.sim.clients.producer import write_one
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.operating.acts import REQUEST_MS, Operator
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

RULE: Final = "SkipIsWarned"
WARNED: Final = "warnings of skipped records checked"
GROUP: Final = "late-readers"
OFFSET_FETCH_BY_NAME: Final = 9
FETCH_BY_NAME: Final = 12
PAUSE_MS: Final = 1_000
ATTEMPTS_MAX: Final = 45
"""A leader reports the skip to the coordinator only once, perhaps on a connection that a power cut has silently broken.
So the consumer starts again and again, for as long as it may take to replace such a connection."""


class LateReader:
    """This `Watcher` looks for the warning, and has the program of the consumer."""

    def __init__(self, operator: Operator, topic: str) -> None:
        self._operator = operator
        self._topic = topic
        self._is_warned = False

    def began(self, host: Host) -> None: ...

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        for note in effects:
            if type(note) is ef.Note and note.text == EMULATED_HAZARD and note.fields["group"] == GROUP:
                self._is_warned = True

    def skip(self, client: Client) -> Program:
        """Add a partition to a topic that the group reads, and skip its first record. The program gives up if a limit
        of the plan forbids one of its steps, or if the coordinator changes, whose knowledge is only in memory."""
        coordinator = yield from client.coordinator(GROUP)
        host = self._operator.faults.hosts[coordinator]
        process, topic = host.node, self._operator.evidence.image.topics.get(self._topic)
        if topic is None or not _knows(host, topic.topic_id, 0):
            return
        if not (yield from _request_offset(client, coordinator, (self._topic, 0))):
            return
        added = yield from self._add_partition_with_record(client)
        if added is None:
            return
        for _ in range(ATTEMPTS_MAX):
            client.disconnect_all()  # A leader reports only the first fetch of a connection.
            is_ready = _knows(host, topic.topic_id, added[1]) and (yield from client.reached(coordinator))
            if not (is_ready and (yield from _begin_after_first_record(client, self._operator, coordinator, added))):
                return
            client.advances += 1  # `ATTEMPTS_MAX` bounds this loop, however slow the network is.
            yield Sleep(PAUSE_MS)
            if self._is_warned:
                client.world.count(WARNED)
                return
            if host.node is not process or coordinator not in client.channels:
                return
        raise Violation(RULE, f"{GROUP} skips the first record of the added partition {added}, and no node warns")

    def _add_partition_with_record(self, client: Client) -> Generator[ClientOperation, Any, NamedPartition | None]:
        """Try once, and return the partition if that has succeeded."""
        evidence = self._operator.evidence
        index = len(evidence.image.topics[self._topic].partitions)
        request = topic_growth(self._topic, index + 1)
        request.timeout_ms = PAUSE_MS
        yield from client.request(request, REQUEST_MS)
        yield Sleep(PAUSE_MS)
        added = (self._topic, index)
        leader = yield from _reached_leader(client, self._operator, added)
        payload = Payload(client.name, 0)
        is_written = leader and (yield from write_one(client, leader, added, payload, b"key", REQUEST_MS)) == 0
        return added if is_written else None


def _knows(host: Host, topic_id: TopicId, index: int) -> bool:
    topic = None if host.node is None else host.node.broker.topics_by_id.get(topic_id)
    return topic is not None and index < len(topic.leaders)


def _reached_leader(
    client: Client, operator: Operator, partition: NamedPartition
) -> Generator[ClientOperation, Any, str]:
    """Try once to connect to the leader of a partition. Return its name, or "" if that has failed."""
    name, index = partition
    leaders = [state.leader for state in operator.evidence.image.topics[name].partitions[index : index + 1]]
    leader = next((host.name for host in operator.hosts if host.plan.node_id in leaders), "")
    return leader if leader and (yield from client.reached(leader)) else ""


def _request_offset(
    client: Client, coordinator: str, partition: NamedPartition
) -> Generator[ClientOperation, Any, bool]:
    """Do what a consumer does when it is assigned a partition, and return whether that has succeeded."""
    request = messages.fetch_offsets(GROUP, [partition])
    response = yield from client.request(request, REQUEST_MS, OFFSET_FETCH_BY_NAME, coordinator)
    return response is not None and not codes(response)


def _begin_after_first_record(
    client: Client, operator: Operator, coordinator: str, partition: NamedPartition
) -> Generator[ClientOperation, Any, bool]:
    """Return whether a record was skipped. It was not if retention has deleted it."""
    leader = yield from _reached_leader(client, operator, partition)
    if not (leader and (yield from _request_offset(client, coordinator, partition))):
        return False
    request = messages.fetch([(partition, messages.FetchPosition(1))], messages.FetchLimits(0, 0, 100))
    response = yield from client.request(request, REQUEST_MS, FETCH_BY_NAME, leader)
    results = [result for topic in response.responses for result in topic.partitions] if response else []
    return any(not result.error_code and result.log_start_offset == 0 for result in results)
