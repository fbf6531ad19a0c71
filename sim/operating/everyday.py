"""The everyday requests that must succeed while a machine is broken or under maintenance, as they do in Kafka.

Each method of `EverydayClient` makes one attempt, which ends within seconds, and returns whether it has succeeded. The
caller decides how long to repeat it.

Invariant (RequestGranted): a request may time out or get a retriable error, but is refused only for a reason that the
committed metadata confirms.
"""

from collections.abc import Generator
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.topics import (
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    DeleteTopicsRequest,
    DeleteTopicState,
)
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.admins import creation
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.standard_producer import StandardProducer
from odradek.sim.operating.acts import REQUEST_MS, Operator
from odradek.sim.plans.plan import REPLICAS_MAX, Options, Plan, TopicPlan, configured
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import chosen

Attempt = Generator[ClientOperation, Any, bool]

OPTIONS: Final[Options] = {"acks": -1, "records_max": 1, "pad_max": 0, "request_timeout_ms": REQUEST_MS}
"""The options that the plan of an everyday client needs."""
READ_LIMITS: Final = messages.FetchLimits(max_wait_ms=500, min_bytes=1, part_bytes=1 << 16)
GROUP_KEY: Final = 0
TRANSACTION_KEY: Final = 1
"""The key types of FindCoordinator."""
TRANSACTION_PARTITIONS: Final = "transaction.state.log.num.partitions"
REFUSALS_MAX: Final = 3
"""A client that gets this many refusals in a row for too few brokers, although there are enough, fails the run. One
refusal proves nothing, because all brokers may have been fenced for just that moment."""


def with_small_transaction_log(plan: Plan) -> Plan:
    """Return the plan with one partition of `__transaction_state`, unless it has chosen their number."""
    is_chosen = TRANSACTION_PARTITIONS in plan.nodes[0].lives[0].config
    return plan if is_chosen else configured(plan, {TRANSACTION_PARTITIONS: "1"}, {})


class EverydayClient:
    """A client of the healthy brokers. Its group and its transactional id have the name of the client."""

    def __init__(self, client: Client, operator: Operator, model: Model) -> None:
        self.client = client
        self.operator = operator
        self._model = model
        self._producer = StandardProducer(client, model)
        self._refusals = 0
        """How many requests in a row were refused for too few brokers, although there were enough."""

    def write(self, partition: NamedPartition) -> Attempt:
        """Write a record with `acks=all` to a partition of the plan, at the leader in the committed metadata."""
        leader = self.operator.leader_of(partition)
        self.client.activity = "it has no leader"
        if leader is None or not (yield from self.client.reached(leader)):
            return False
        self.client.activity = f"its leader is {leader}"
        return (yield from self._producer.send_once(partition, leader))

    def find_and_write(self, partition: NamedPartition, padding_bytes: int) -> Attempt:
        """Look up the leader of a partition of the plan, and write a record with `acks=all` and this padding."""
        leader = yield from self._find_leader(partition)
        self._producer.padding_bytes = padding_bytes
        return bool(leader) and (yield from self._producer.send_once(partition, leader))

    def find_and_read(self, partition: NamedPartition) -> Attempt:
        """Look up the leader of a partition and its end offset, and fetch the last record."""
        client = self.client
        leader = yield from self._find_leader(partition)
        if not leader:
            return False
        response = yield from client.request(messages.list_offsets([partition], messages.LATEST), REQUEST_MS, at=leader)
        if response is None:
            return False
        ((_, code, end),) = messages.listed(response)
        if not self._is_granted(code, f"ListOffsets at {leader}"):
            return False
        client.activity = f"{leader} does not return offset {end - 1}"
        part = yield from Consumer(client).fetch_one(partition, max(0, end - 1), READ_LIMITS, leader)
        if part is None:
            return False
        was_deleted = part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and self._model.partitions[partition].shrinks
        return was_deleted or (not part.error_code and (bool(part.records) or not end))

    def commit_offset(self) -> Attempt:
        """Commit an offset. If no group has done so yet, the cluster must first create `__consumer_offsets`."""
        partition = (self.operator.faults.plan.topics[0].name, 0)
        commit = messages.commit(messages.Membership(self.client.name, "", -1), {partition: 0})
        response = yield from self._request_at_coordinator(GROUP_KEY, commit, version=9)
        return response is not None and self._is_granted(response.topics[0].partitions[0].error_code, "a commit")

    def init_transactions(self) -> Attempt:
        """Get the producer id of a transactional id. For the first one, the cluster creates `__transaction_state`."""
        request = InitProducerIdRequest(transactional_id=self.client.name, transaction_timeout_ms=10_000)
        response = yield from self._request_at_coordinator(TRANSACTION_KEY, request, version=4)
        if response is None or response.error_code == ErrorCode.CONCURRENT_TRANSACTIONS:
            return False
        return self._is_granted(response.error_code, "the first transaction")

    def create_topic(self, name: str) -> Attempt:
        """Create a topic with one partition and three replicas."""
        had_brokers = self._has_enough_brokers()
        response = yield from self._request(creation(self.client, TopicPlan(name=name, partitions=1, config={})))
        if response is None:
            return False
        code = response.topics[0].error_code
        return code == ErrorCode.TOPIC_ALREADY_EXISTS or self._is_placed(code, had_brokers, f"the creation of {name}")

    def add_partition(self, name: str) -> Attempt:
        """Give a topic from `create_topic` its second partition."""
        had_brokers = self._has_enough_brokers()
        topic = CreatePartitionsTopic(name=name, count=2, assignments=None)
        response = yield from self._request(CreatePartitionsRequest(topics=(topic,), timeout_ms=REQUEST_MS))
        if response is None:
            return False
        code = response.results[0].error_code
        # After INVALID_PARTITIONS, an earlier attempt has taken effect.
        return code == ErrorCode.INVALID_PARTITIONS or self._is_placed(code, had_brokers, f"a new partition of {name}")

    def delete_topic(self, name: str) -> Attempt:
        """Delete a topic."""
        request = DeleteTopicsRequest(topics=(DeleteTopicState(name=name),), timeout_ms=REQUEST_MS)
        response = yield from self._request(request)
        if response is None:
            return False
        code = response.responses[0].error_code
        return code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION or self._is_granted(code, f"the deletion of {name}")

    def _request(self, body: Any) -> Generator[ClientOperation, Any, Any]:
        """Send a request to any healthy broker. Return None if no response came."""
        brokers: list[Host] = [host for host in self.operator.brokers if host not in self.operator.broken]
        node = chosen(self.client.rng, brokers).name
        if not (yield from self.client.reached(node)):
            return None
        return (yield from self.client.request(body, REQUEST_MS, at=node))

    def _find_leader(self, partition: NamedPartition) -> Generator[ClientOperation, Any, str]:
        """Request the metadata from a healthy broker, and connect to the leader that it names. Return that node, or an
        empty string if either fails."""
        client, metadata = self.client, self.client.metadata
        metadata.track([partition])
        metadata.forget(partition)
        response = yield from self._request(metadata.request())
        if response is not None:
            metadata.update(response, sender="")
        leader = metadata.leaders.get(partition)
        client.activity = "Metadata names no leader"
        if leader is None or not (yield from client.reached(leader.node)):
            return ""
        client.activity = f"its leader is {leader.node}"
        return leader.node

    def _request_at_coordinator(self, key_type: int, body: Any, version: int) -> Generator[ClientOperation, Any, Any]:
        """Find the client's coordinator, and send it a request. Return None if either fails."""
        client = self.client
        had_brokers = self._has_enough_brokers()
        found = yield from self._request(FindCoordinatorRequest(key_type=key_type, coordinator_keys=(client.name,)))
        if found is None:
            return None
        # The first request for a coordinator creates its topic, and gets this error if there are too few brokers.
        too_few = ErrorCode.INVALID_REQUEST
        if not self._is_placed(found.coordinators[0].error_code, had_brokers, "FindCoordinator", too_few):
            return None
        node = client.net.names.owner_of(found.coordinators[0].host)
        if not (yield from client.reached(node)):
            return None
        return (yield from client.request(body, REQUEST_MS, version, at=node))

    def _has_enough_brokers(self) -> bool:
        image = self.operator.evidence.image
        return len(image.brokers) >= REPLICAS_MAX and bool(image.live_brokers())

    def _is_placed(
        self, code: int, had_brokers: bool, what: str, too_few: ErrorCode = ErrorCode.INVALID_REPLICATION_FACTOR
    ) -> bool:
        """Judge the result of a request that needs brokers for new replicas, and gets `too_few` without them."""
        is_unplaceable = code == too_few
        self._refusals = self._refusals + 1 if is_unplaceable and had_brokers and self._has_enough_brokers() else 0
        if is_unplaceable and self._refusals < REFUSALS_MAX:
            return False
        return self._is_granted(code, what)

    def _is_granted(self, code: int, what: str) -> bool:
        """Return whether an error code means success. Raises Violation if it means a refusal."""
        if code and code not in RETRIABLE | {ErrorCode.THROTTLING_QUOTA_EXCEEDED}:
            raise Violation("RequestGranted", f"{what} is refused with {ErrorCode(code).name}")
        self.client.activity = f"{what} got {ErrorCode(code).name}"
        return not code
