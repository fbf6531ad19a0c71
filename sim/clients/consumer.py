"""The simulated consumer: it turns offsets into Fetch requests, as its options say, and keeps what the protocol needs
between two of them: fetch sessions (KIP-227), leader epochs (KIP-320) and preferred read replicas (KIP-392).

Programs decide what to read, and judge the records. `standard_consumer.py` reads the standard topics.

Invariant: a response has only partitions that were requested, or are in the fetch session.
"""

from collections.abc import Generator, Mapping, Sequence
from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.types import made
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import RETRIABLE, Client, ClientOperation, Companion, SendRequests
from odradek.sim.clients.messages import FetchLimits, FetchPosition
from odradek.sim.clients.options import DEFAULTS, ClientOptions, options_of
from odradek.sim.world import Violation

FINAL_EPOCH: Final = -1
NO_SESSION: Final = (0, FINAL_EPOCH)
"""The session id and epoch of a fetch that wants no session."""
SESSION_GONE: Final = (
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
)
WITHOUT_WAITING: Final = FetchLimits(0, 1, 1 << 18)
"""The limits of a fetch that returns what is available, without waiting."""
LAST_EPOCH_VERSION: Final = 12
"""The first version of Fetch that can name the epoch of the last record read."""
READ_REPLICA_FETCHES: Final = 25
"""After this many fetches the consumer returns to the leaders, as a real one does after `metadata.max.age.ms`."""
SESSIONS_CLOSED: Final = "fetch sessions closed behind a fetch"
FROM_FOLLOWERS: Final = "fetches with records from a preferred read replica"


class FetchSession:
    """The client's side of a fetch session with one node."""

    def __init__(self) -> None:
        self.id = 0
        """The session id, or 0 if the node keeps no session."""
        self.epoch = 0
        self.sent: dict[NamedPartition, FetchPosition] = {}
        """The position and epochs that the node last received for each partition of the session."""

    def on_response(self, session_id: int, positions: dict[NamedPartition, FetchPosition]) -> None:
        """Advance the epoch after a successful response to the request for these positions."""
        self.sent = positions
        if self.epoch == 0:
            self.id = session_id
        self.epoch = self.epoch % 0x7FFFFFFF + 1 if self.id else 0


class Consumer:
    """One consumer, with a fetch session for each node that it reads from."""

    def __init__(self, client: Client, preset: ClientOptions = DEFAULTS) -> None:
        self.client = client
        self.options = options_of(client.plan, preset)
        self.sessions: dict[str, FetchSession] = {}
        self.last_epochs: dict[NamedPartition, int] = {}
        """The leader epoch of the last record read from each partition, if the program keeps track of it."""
        self.read_replicas: dict[NamedPartition, str] = {}
        """The follower to which a leader has directed the consumer, for each partition that has one."""
        self._version = client.versions.get("Fetch", messages.BY_NAME)
        self._by_id = self._version > messages.BY_NAME
        self._fetches = 0

    def node_for(self, partition: NamedPartition) -> Generator[ClientOperation, Any, str]:
        """Wait until connected to the preferred read replica of a partition, or else to its leader; returns it."""
        self._fetches += 1
        if self._fetches % READ_REPLICA_FETCHES == 0:
            self.read_replicas.clear()
        follower = self.read_replicas.get(partition)
        if follower is not None and (yield from self.client.reached(follower)):
            return follower
        self.read_replicas.pop(partition, None)
        return (yield from self.client.leader(partition))

    def reads_from(self, node: str, partition: NamedPartition) -> bool:
        """Return whether this node is the one that the consumer now reads a partition from."""
        leader = self.client.metadata.leaders.get(partition)
        return node == self.read_replicas.get(partition, leader and leader.node)

    def fetch_one(
        self, partition: NamedPartition, offset: int, limits: FetchLimits, node: str = ""
    ) -> Generator[ClientOperation, Any, Any]:
        """Fetch one partition, by default from `node_for`. Return its part of the response, or None."""
        if self._by_id and partition[0] not in self.client.metadata.ids:
            yield from self.client.leader(partition)
        node = node or (yield from self.node_for(partition))
        parts = yield from self.fetch(node, {partition: offset}, limits)
        return (parts or {}).get(partition)

    def fetch(
        self,
        node: str,
        offsets: Mapping[NamedPartition, int],
        limits: FetchLimits,
        companions: Sequence[Companion] = (),
    ) -> Generator[ClientOperation, Any, dict[NamedPartition, Any] | None]:
        """Fetch once from a node. Return each partition's part of the response, or None if the whole fetch has failed.
        A fetch session leaves out the partitions without news."""
        client, options = self.client, self.options
        session = self.sessions.setdefault(node, FetchSession())
        positions = {partition: self._position(partition, offset) for partition, offset in offsets.items()}
        sent = session.sent if session.epoch else {}
        request = messages.fetch(
            [(partition, position) for partition, position in positions.items() if sent.get(partition) != position],
            limits._replace(isolation_level=int(options.read_committed)),
            (session.id, session.epoch) if options.fetch_sessions else NO_SESSION,
            [partition for partition in sent if partition not in positions],
            client.metadata.ids,
        )
        request.rack_id = options.rack
        timeout_ms = limits.max_wait_ms + options.request_timeout_ms
        (response,) = yield from client.send(SendRequests(((node, request),), timeout_ms, messages.BY_NAME), companions)
        if response is not None and response.error_code == 0:
            session.on_response(response.session_id, positions)
            return self._parts(node, response)
        if response is not None and response.error_code not in SESSION_GONE and response.error_code not in RETRIABLE:
            raise Violation("FetchAnswers", f"{client.name}: {ErrorCode(response.error_code).name} for a fetch")
        client.world.count("fetch session begun anew")
        del self.sessions[node]
        for partition in offsets:
            self.read_replicas.pop(partition, None)
            if options.refreshes_eagerly:
                client.metadata.forget(partition)
        return None

    def closing_of_session(self, node: str) -> list[Companion]:
        """Return the Fetch that closes the session with a node, if there is one. Java sends it while its last Fetch
        still waits. The consumer must then `forget_session`."""
        session = self.sessions.get(node)
        if session is None or not session.id:
            return []

        def check(response: Any) -> None:
            code = response.error_code
            if response.responses or response.session_id or (code and code not in (*SESSION_GONE, *RETRIABLE)):
                raise Violation("FetchAnswers", f"{self.client.name} closed its fetch session, and got {response}")
            self.client.world.count(SESSIONS_CLOSED)

        request = messages.fetch([], WITHOUT_WAITING, (session.id, FINAL_EPOCH))
        return [Companion(request, check, version=messages.BY_NAME)]

    def forget_session(self, node: str) -> None:
        """Begin a new session with the next Fetch from this node."""
        self.sessions.pop(node, None)

    def _position(self, partition: NamedPartition, offset: int) -> FetchPosition:
        if not self.options.sends_leader_epoch:
            return made(FetchPosition, (offset, -1, -1))
        # A follower that lags would take the last epoch for a sign of divergence.
        sends_last_epoch = self._version >= LAST_EPOCH_VERSION and partition not in self.read_replicas
        is_library = self.options.fetch_limits is not None  # No library sends this epoch.
        last_epoch = self.last_epochs.get(partition, -1) if sends_last_epoch and not is_library else -1
        return made(FetchPosition, (offset, self.client.metadata.epoch(partition), last_epoch))

    def _parts(self, node: str, response: Any) -> dict[NamedPartition, Any]:
        """Return the parts of a response by partition, and follow its errors and redirections."""
        client, metadata = self.client, self.client.metadata
        parts = {}
        for topic in response.responses:
            name = metadata.names.get(bytes(topic.topic_id), "") if self._by_id else topic.topic
            for part in topic.partitions:
                partition = (name, part.partition_index)
                if partition not in self.sessions[node].sent:
                    raise Violation("FetchAnswers", f"{client.name} was given {partition}, which it does not read")
                is_follower = self.read_replicas.get(partition) == node
                if part.error_code in RETRIABLE:
                    metadata.forget(partition)
                    self.read_replicas.pop(partition, None)
                elif is_follower and part.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                    del self.read_replicas[partition]  # It may only lag, so the leader decides.
                    continue
                elif part.preferred_read_replica in metadata.brokers:
                    self.read_replicas[partition] = metadata.brokers[part.preferred_read_replica]
                elif is_follower and part.records:
                    client.world.count(FROM_FOLLOWERS)
                parts[partition] = part
        return parts
