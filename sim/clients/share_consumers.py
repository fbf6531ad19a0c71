"""This module simulates members of a share group (KIP-932). They fetch records, accept, release, reject and renew them,
stall, and crash.

A member tracks only its own heartbeats, share sessions and records. The checker `history.shares` judges all members
together.

Invariant: every acquired offset has its record in the response. A member acknowledges only records that it has
acquired.
"""

from collections.abc import Callable, Generator
from typing import Any, Final

from odradek.core.config.shares import TAKES_DEAD_LETTERS
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.types import MS, Instant
from odradek.core.wire import configs, share_offsets
from odradek.core.wire import share as wire
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import COORDINATOR_MOVED, RETRIABLE, Client, ClientOperation, Program, Sleep
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.operators import alteration
from odradek.sim.world import Violation
from odradek.sim.world.randomness import between, chosen

GROUP: Final = "queue"
DEAD_LETTERS: Final = "dlq.queue"
"""The dead-letter topic of the group."""

KINDS: Final = {"accept": 1, "release": 2, "reject": 3, "renew": 4}
NO_SESSION: Final = (ErrorCode.SHARE_SESSION_NOT_FOUND, ErrorCode.INVALID_SHARE_SESSION_EPOCH)
JOIN_AGAIN: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND)

DRAINED: Final = "share groups that were read to their end"
LATE: Final = "acknowledgements after the end of their locks"
REDELIVERED: Final = "records delivered again"

Step = Generator[ClientOperation, Any]
Acks = dict[NamedPartition, dict[int, str]]


class ShareGroup:
    """This is the state that all share group members of one run have in common. Its methods are the programs of the
    clients."""

    def __init__(self, partitions: list[NamedPartition], limit: int, settings: dict[str, str]) -> None:
        self.partitions = partitions
        self.limit = limit
        self.drained = False
        self.settings = settings
        self.unaware: list[str] | None = None
        """The brokers that have not yet reported the group's settings; None until the settings are set."""
        self.enables_letters_at: Instant | None = None
        """When the dead-letter topic is to get the setting without which it takes no letters; None if it has it."""
        self.accepted: Callable[[NamedPartition, list[int]], None] = lambda partition, offsets: None
        """Called with the partition and the offsets whenever a broker has confirmed that records were accepted."""

    def configured(self, client: Client) -> Step:
        """Wait until every broker that runs knows the settings of the group."""
        entry = configs.IncrementalAlterConfigsRequestAlterableConfig
        changes = tuple([entry(name=name, config_operation=0, value=value) for name, value in self.settings.items()])
        resource = configs.IncrementalAlterConfigsRequestAlterConfigsResource(
            resource_type=32, resource_name=GROUP, configs=changes
        )
        client.activity = "setting the settings of the share group"
        while self.unaware is None:
            response = yield from client.request(configs.IncrementalAlterConfigsRequest(resources=(resource,)))
            if response is None or response.responses[0].error_code:
                yield client.pause()
            elif self.unaware is None:
                self.unaware = list(client.nodes)
        resources = (configs.DescribeConfigsResource(resource_type=32, resource_name=GROUP, configuration_keys=None),)
        while self.unaware:
            node = chosen(client.rng, self.unaware)
            knows = client.final
            if (yield from client.reached(node)):
                response = yield from client.request(configs.DescribeConfigsRequest(resources=resources), at=node)
                shown = (
                    {} if response is None else {config.name: config.value for config in response.results[0].configs}
                )
                knows = self.settings.items() <= shown.items()
            if knows:
                self.unaware = [other for other in self.unaware if other != node]
            else:
                yield client.pause()

    def _enable_letters(self, client: Client) -> Step:
        """Make one attempt to enable the dead-letter topic, if it is time."""
        if self.enables_letters_at is not None and (client.final or client.world.now >= self.enables_letters_at):
            client.activity = "enabling the dead-letter topic"
            request = alteration(TOPIC_RESOURCE, DEAD_LETTERS, {TAKES_DEAD_LETTERS: "true"})
            response = yield from client.request(request)
            if response is not None and not response.responses[0].error_code:
                self.enables_letters_at = None

    def member(self, client: Client) -> Program:
        """Run a member, and start it again whenever it has crashed."""
        yield from self.configured(client)
        consumer = ShareConsumer(client, self)
        while client.more():
            yield from self._enable_letters(client)
            yield from consumer.work()
            client.world.count("client operations")
            if consumer.happens("crashes"):
                client.disconnect_all()
                consumer = ShareConsumer(client, self)
            elif consumer.happens("stalls"):
                yield Sleep(between(client.rng, 1000, 4000))
            yield client.gap()

    def opener(self, client: Client) -> Program:
        """Wait for an assignment, which makes sure that `__share_group_state` exists. That topic can be created only
        while all its brokers run."""
        yield from self.configured(client)
        consumer = ShareConsumer(client, self)
        while not consumer.assigned:
            yield from consumer.heartbeat()
            yield client.pause()

    def drainer(self, client: Client, ms_max: int | None = None) -> Program:
        """Accept the remaining records until no partition has a lag, then read the dead-letter topic. After `ms_max` it
        stops, and leaves the remaining records to the next drainer."""
        if self.drained:
            return
        client.final, began = True, client.world.now
        yield from self.configured(client)
        consumer = ShareConsumer(client, self)
        while (starts := (yield from self._starts(client))) is None:
            yield from self._enable_letters(client)
            for _ in range(20):
                if ms_max is not None and client.world.now - began > ms_max * MS:
                    return
                yield from consumer.work()
                if not any(offsets for held in consumer.held.values() for offsets in held.values()):
                    break
        self.drained = True
        letters = (yield from self._dead_letters(client)) if DEAD_LETTERS in self.settings.values() else None
        client.history.add(
            "ok",
            client.history.process(),
            "share-end",
            starts,
            group=GROUP,
            limit=self.limit,
            letters=letters,
            **_promises(client),
        )
        client.world.count(DRAINED)

    def _starts(self, client: Client) -> Generator[ClientOperation, Any, dict[str, int] | None]:
        node = yield from client.coordinator(GROUP)
        groups = (share_offsets.DescribeShareGroupOffsetsRequestGroup(group_id=GROUP),)
        response = yield from client.request(share_offsets.DescribeShareGroupOffsetsRequest(groups=groups), at=node)
        topics = () if response is None else response.groups[0].topics
        shown = {(topic.topic_name, item.partition_index): item for topic in topics for item in topic.partitions}
        if client.cluster_emulates_kafka:
            # A partition that never had a record has no stored start offset, and so no lag is shown.
            for partition, item in shown.items():
                if item.start_offset < 0 and (yield from _is_empty(client, partition)):
                    item.start_offset = item.lag = 0
        if any(
            partition not in shown or shown[partition].error_code or shown[partition].lag
            for partition in self.partitions
        ):
            return None
        return {str(client.history.key(*partition)): shown[partition].start_offset for partition in self.partitions}

    def _dead_letters(self, client: Client) -> Generator[ClientOperation, Any, dict[str, list[int]]]:
        dead_letters: dict[str, list[int]] = {}
        consumer, offset = Consumer(client), 0
        while True:
            data = yield from consumer.fetch_one((DEAD_LETTERS, 0), offset, messages.FetchLimits(0, 0, 1 << 20))
            if data is None or data.error_code:
                yield client.pause()
                continue
            for record, _ in messages.fetched(data.records, offset):
                topic, index, at = [(value or b"").decode() for _, value in record.headers[:3]]
                dead_letters.setdefault(str(client.history.key(topic, int(index))), []).append(int(at))
                offset = record.offset + 1
            if offset >= data.high_watermark:
                return dead_letters


class ShareConsumer:
    """This is one member of the share group, from the start of its process to its crash."""

    def __init__(self, client: Client, queue: ShareGroup) -> None:
        self.client = client
        self.queue = queue
        self.id = f"{client.name}-{client.history.process()}"
        self.epoch = self.heartbeat_at = 0
        self.assigned: list[NamedPartition] = []
        self.sessions: dict[str, tuple[object, int, list[NamedPartition]]] = {}
        """For each node: the connection of the share session, the next session epoch, and the session's partitions."""
        self.held: dict[str, dict[NamedPartition, dict[int, None]]] = {}
        """For each node and partition, the offsets that the member has acquired and not yet acknowledged."""

    def happens(self, option: str) -> bool:
        """Decide at random whether this member misbehaves now, for example by stalling or crashing. `option` names the
        probability in the client's plan. The result is always False after the run's faults have ended."""
        return not self.client.final and self.client.rng.random() < self.client.plan.options[option]

    def work(self) -> Step:
        """Send a heartbeat if one is due, and then one request to the leader of an assigned partition."""
        client = self.client
        if client.world.now >= self.heartbeat_at or not self.assigned:
            yield from self.heartbeat()
        if not self.assigned:
            yield client.pause()
            return
        node = yield from client.leader(chosen(client.rng, self.assigned))
        partitions = [
            partition
            for partition in self.assigned
            if (lead := client.metadata.leaders.get(partition)) and lead.node == node
        ]
        client.activity = f"fetching {partitions} from {node} for its share group"
        yield from self._exchange(node, partitions)

    def heartbeat(self) -> Step:
        """Send one heartbeat, and apply the response."""
        client, topic = self.client, self.queue.partitions[0][0]
        node = yield from client.coordinator(GROUP)
        client.activity = "sending a heartbeat to its share group"
        names = None if self.epoch and self.assigned else (topic,)
        request = wire.ShareGroupHeartbeatRequest(
            group_id=GROUP, member_id=self.id, member_epoch=self.epoch, subscribed_topic_names=names
        )
        response = yield from client.request(request, at=node)
        if response is None or response.error_code in COORDINATOR_MOVED:
            client.coordinators.pop(GROUP, None)
        elif response.error_code in JOIN_AGAIN:
            self.epoch, self.assigned = 0, []
        elif not response.error_code:
            self.epoch, self.heartbeat_at = (
                response.member_epoch,
                client.world.now + response.heartbeat_interval_ms * MS,
            )
            if response.assignment is not None:
                self.assigned = [
                    (topic, index) for item in response.assignment.topic_partitions for index in item.partitions
                ]
            elif names is not None:
                raise Violation("GroupAnswers", f"{self.id} sent a full heartbeat, and got no assignment")
        else:
            _expect(response.error_code, "ShareGroupHeartbeat")

    def _decide(self, node: str, renews: bool) -> Acks:
        """Choose an acknowledgement for the records acquired from a node. The member keeps some records for later, and
        renews their locks if `renews` is set."""
        acks: Acks = {}
        for partition, offsets in self.held.get(node, {}).items():
            for offset in sorted(offsets):
                kind = "release" if self.happens("releases") else "reject" if self.happens("rejects") else "accept"
                if not self.happens("keeps"):
                    acks.setdefault(partition, {})[offset] = kind
                    del offsets[offset]
                elif renews:
                    acks.setdefault(partition, {})[offset] = "renew"
        return acks

    def _exchange(self, node: str, partitions: list[NamedPartition]) -> Step:
        client, channel = self.client, self.client.channels.get(node)
        known, epoch, wanted = self.sessions.pop(node, (None, 0, []))
        if known is not channel:
            epoch, wanted, self.held[node] = 0, [], {}
        fetches = not epoch or not self.happens("only_acks")
        closes = not fetches and self.happens("closes")
        acks = self._decide(node, renews=not fetches) if epoch else {}
        request = self._request(-1 if closes else epoch, acks, partitions if fetches else None, wanted)

        poll, ack_processes = client.history.process(), {partition: client.history.process() for partition in acks}
        for topic_partition, process in ack_processes.items():
            acknowledged = [[offset, kind] for offset, kind in acks[topic_partition].items() if kind != "renew"]
            self._note("invoke", process, "share-ack", {str(client.history.key(*topic_partition)): acknowledged})
        if fetches:
            self._note("invoke", poll, "share-poll", None)
        response = yield from client.request(request, at=node)
        refused = response is not None and response.error_code
        results = (
            {}
            if response is None
            else {
                (client.metadata.names[bytes(topic.topic_id)], item.partition_index): item
                for topic in response.responses
                for item in topic.partitions
            }
        )
        for topic_partition, process in ack_processes.items():
            self._note(
                "fail"
                if refused
                else self._outcome(topic_partition, acks[topic_partition], results.get(topic_partition)),
                process,
                "share-ack",
                None,
            )
        if fetches:
            acquired = self._record_acquired(node, results)
            self._note("info" if response is None else "ok", poll, "share-poll", acquired)

        if refused and refused not in NO_SESSION:
            _expect(refused, type(request).__name__)
        if response is not None and not refused and not closes:
            self.sessions[node] = (channel, epoch + 1, partitions if fetches else wanted)
        for topic_partition in (
            partitions if response is None else [partition for partition, item in results.items() if item.error_code]
        ):
            client.metadata.forget(topic_partition)

    def _request(
        self, epoch: int, acks: Acks, partitions: list[NamedPartition] | None, wanted: list[NamedPartition]
    ) -> Any:
        client, rng = self.client, self.client.rng
        topic_id = client.metadata.ids[self.queue.partitions[0][0]]
        ids: dict[str, Any] = {"group_id": GROUP, "member_id": self.id, "share_session_epoch": epoch}
        if partitions is None:
            batch, entry = wire.ShareAcknowledgeRequestAcknowledgementBatch, wire.AcknowledgePartition
            acked = [
                entry(partition_index=at[1], acknowledgement_batches=acknowledgement_batches(batch, acks[at]))
                for at in acks
            ]
            topic = wire.AcknowledgeTopic(topic_id=topic_id, partitions=tuple(acked))
            return wire.ShareAcknowledgeRequest(is_renew_ack=True, topics=(topic,), **ids)
        named = [
            wire.FetchPartition(
                partition_index=partition[1],
                acknowledgement_batches=acknowledgement_batches(
                    wire.ShareFetchRequestAcknowledgementBatch, acks.get(partition, {})
                ),
            )
            for partition in sorted({*acks, *partitions})
            if partition in acks or partition not in wanted
        ]
        forgotten = tuple([partition[1] for partition in sorted({*acks, *wanted}) if partition not in partitions])
        return wire.ShareFetchRequest(
            max_wait_ms=50 if client.final else chosen(rng, (0, 100, 500)),
            min_bytes=chosen(rng, (1, 1, 400)),
            max_bytes=1 << 20 if client.final else chosen(rng, (1, 1000, 1 << 20)),
            max_records=500 if client.final else chosen(rng, (1, 4, 20)),
            share_acquire_mode=between(rng, 0, 1),
            topics=(wire.FetchTopic(topic_id=topic_id, partitions=tuple(named)),),
            forgotten_topics_data=(wire.ForgottenTopic(topic_id=topic_id, partitions=forgotten),),
            **ids,
        )

    def _outcome(self, partition: NamedPartition, acks: dict[int, str], result: Any) -> str:
        code = (
            ErrorCode.REQUEST_TIMED_OUT
            if result is None
            else getattr(result, "acknowledge_error_code", result.error_code)
        )
        if not code:
            self.queue.accepted(partition, [offset for offset, kind in acks.items() if kind == "accept"])
            return "ok"
        if code in (ErrorCode.INVALID_RECORD_STATE, ErrorCode.INVALID_REQUEST):
            self.client.world.count(LATE)
            return "fail"
        _expect(code, "an acknowledgement")
        return "info"

    def _record_acquired(self, node: str, results: dict[NamedPartition, Any]) -> dict[str, list[list[int]]]:
        acquired = {}
        for partition, data in results.items():
            _expect(data.error_code, "ShareFetch")
            pairs = [
                [at, item.delivery_count]
                for item in data.acquired_records
                for at in range(item.first_offset, item.last_offset + 1)
            ]
            present = {record.offset for record, _ in messages.fetched(data.records, 0)}
            if missing := [offset for offset, _ in pairs if offset not in present]:
                raise Violation("AcquiredIsSent", f"{self.id} acquired {missing} of {partition} without their records")
            self.held[node].setdefault(partition, {}).update(dict.fromkeys([offset for offset, _ in pairs]))
            self.client.world.count(REDELIVERED, sum([count > 1 for _, count in pairs]))
            acquired[str(self.client.history.key(*partition))] = pairs
        return acquired

    def _note(self, kind: str, process: int, f: str, value: Any) -> None:
        self.client.history.add(kind, process, f, value, group=GROUP, member=self.id, **_promises(self.client))


def _is_empty(client: Client, partition: NamedPartition) -> Generator[ClientOperation, Any, bool]:
    """Return whether the partition's leader reports that it never had a record."""
    node = yield from client.leader(partition)
    response = yield from client.request(messages.list_offsets([partition], messages.LATEST), at=node)
    ((_, code, end),) = [(partition, -1, -1)] if response is None else messages.listed(response)
    if code:
        client.metadata.forget(partition)
    return not code and end == 0


def acknowledgement_batches(kind: Any, acks: dict[int, str]) -> tuple[Any, ...]:
    """Build one batch of the class `kind` for each run of adjacent offsets. The offsets of `acks` must ascend."""
    runs: list[tuple[int, list[int]]] = []
    for offset, what in acks.items():
        if not runs or runs[-1][0] + len(runs[-1][1]) != offset:
            runs.append((offset, []))
        runs[-1][1].append(KINDS[what])
    return tuple(
        [
            kind(
                first_offset=at,
                last_offset=at + len(types) - 1,
                acknowledge_types=tuple(types if len(set(types)) > 1 else types[:1]),
            )
            for at, types in runs
        ]
    )


def _promises(client: Client) -> dict[str, Any]:
    """Return the fields of a history's entry that say which rules apply to it."""
    return {"as_kafka": True} if client.cluster_emulates_kafka else {}


def _expect(code: int, what: str) -> None:
    if code and code not in RETRIABLE:
        raise Violation("ExpectedError", f"{what} was answered with {ErrorCode(code).name}")
