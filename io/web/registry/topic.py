"""This module creates or checks the registry's topic, and applies its records to the registry's state.

Invariant: the state changes only under both locks of `Tail`, so holding either lock is enough to read it.
"""

import threading
from collections.abc import Callable
from contextlib import suppress

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.admin.topics import create_topics, topic_configs
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.fetcher import Fetcher
from odradek.io.web.registry.errors import Code, RegistryError
from odradek.io.web.registry.rules.state import State

COMPACTED = {"cleanup.policy": "compact"}
REPLICAS = 3
FETCH_WAIT_MS = 1000
SKIPS_REPORTED_MAX = 20


def prepare(client: Client, name: str) -> None:
    """Create the topic, or check the one that exists.  Raises `Failed` and `ClientError`."""
    cluster = client.retry(lambda: client.cluster([name]))
    if name not in cluster.topics or cluster.topics[name].error == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        error = _create(client, name, sorted(cluster.nodes))
        if error is None:
            return
        if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise error
    count = len(client.retry(lambda: client.topic(name)).partitions)
    if count != 1:
        raise Failed(f"topic {name} has {count} partitions, and a registry needs one: choose another with --topic")
    for setting in client.retry(lambda: topic_configs(client, [name]))[name]:
        if setting.name == "cleanup.policy" and setting.value != "compact":
            remedy = f"odradek topic alter {name} -c cleanup.policy=compact"
            raise Failed(
                f"topic {name} has cleanup.policy={setting.value}, which would lose schemas: run `{remedy}`. "
                "If the topic has other data, that deletes all but the last record of each key"
            )


def _create(client: Client, name: str, live_brokers: list[int]) -> ClientError | None:
    """Create the topic with `REPLICAS` replicas, or fewer in a smaller cluster. Brokers that are down count, so that a
    first start during an outage does not leave the schemas with fewer copies for good."""
    brokers = list(live_brokers)
    if len(brokers) < REPLICAS:
        with suppress(ServerError):  # Other products may demand a right for this request.
            registered = client.describe_cluster(with_quorum=False).nodes or ()
            brokers += [node.id for node in registered if node.id not in live_brokers]
    replicas = brokers[:REPLICAS]
    error = create_topics(client, [name], partitions=1, replicas=len(replicas), configs=COMPACTED)[name]
    if error is not None and error.code == ErrorCode.INVALID_REPLICATION_FACTOR:
        # The controller places no replica on a broker that was shut down in order, unless the request names it.
        return create_topics(client, [name], assignment=[replicas], configs=COMPACTED)[name]
    return error


class Tail:
    """The consumer that reads the registry's topic into the state. `say` logs a line."""

    def __init__(self, client: Client, name: str, state: State, say: Callable[[str], None]) -> None:
        self.place = TopicPartition(name, 0)
        """The only partition of the topic."""
        self.state = state
        self.deciding = threading.Lock()
        """The lock for reads of the state that take longer. It is separate so that they do not delay short reads."""
        self.glancing = threading.Condition()
        """The lock for short reads of the state. It is notified when records have been applied."""
        self._client = client
        self._say = say
        self._position = offsets_at(client, {self.place: EARLIEST})[self.place]
        self._topic_id = client.id_of(name)
        self._fetcher = Fetcher(client, {self.place: self._position}, wait_ms=FETCH_WAIT_MS)
        self._skips = 0

    def load(self) -> None:
        """Read all that the topic has now."""
        end = self.end(self._client)
        while self._position < end:
            self.read()

    def end(self, client: Client) -> int:
        """Return the offset after the last record. The request is sent through the caller's own client."""
        return offsets_at(client, {self.place: LATEST})[self.place]

    def read(self) -> None:
        """Apply the next records, if any arrive soon.  Raises `ClientError`."""
        try:
            chunks = self._fetcher.poll()
        except ClientError:
            self._client.forget()
            raise
        self.check_intact(self._client)
        for chunk in chunks:
            with self.deciding, self.glancing:
                results = [
                    (record.offset, self.state.apply(record.key, record.value, record.timestamp))
                    for record in chunk.records
                ]
                self._position = chunk.next_offset
                self.glancing.notify_all()
            for offset, reason in results:
                if reason is not None and self._skips < SKIPS_REPORTED_MAX:
                    self._skips += 1
                    self._say(f"skipped the record at offset {offset} of {self.place.topic}: {reason}")

    def check_intact(self, client: Client) -> None:
        """Raises `ClientError` unless the topic that this client sees is the one that the state was read from."""
        if self._fetcher.skipped or client.id_of(self.place.topic) != self._topic_id:
            raise ClientError(f"topic {self.place.topic} was replaced or has lost records: start the registry again")

    def wait_for(self, offset: int, timeout_s: float) -> None:
        """Block until all records before the offset are applied.  Raises `RegistryError`."""
        with self.glancing:
            if not self.glancing.wait_for(lambda: self._position >= offset, timeout_s):
                raise RegistryError(Code.TIMEOUT, f"Topic {self.place.topic} could not be read in time")
