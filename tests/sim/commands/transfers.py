"""A transactional producer on the project's own client, which also works on simulated time."""

import time
from collections import Counter
from collections.abc import Sequence
from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record
from odradek.core.wire.transactions import AddOffsetsToTxnRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ServerError
from odradek.io.client.link import Link
from odradek.sim.clients import messages, txn_messages
from odradek.sim.clients.contents import codes
from odradek.sim.clients.scripted import requests

VERSIONS = txn_messages.DIALECTS["v1"]
"""Version 1 keeps the epoch, so nothing in the logs pairs the markers of one transaction."""


class Transfers:
    """Its n-th committed transaction writes "NAME n" to partition 0 of some topics, and commits the offset n in the
    first of them for the group NAME. So after a restore, the topics and the offset must agree."""

    def __init__(self, client: Client, name: str) -> None:
        self.committed = 0
        self._client = client
        self._name = name
        self._sequences: Counter[str] = Counter()
        issued = self._to_coordinator(requests.init_request(txn_messages.ProducerIdentity(name)), VERSIONS.init)
        self._identity = txn_messages.ProducerIdentity(name, issued.producer_id, issued.producer_epoch)

    def transfer(self, topics: Sequence[str]) -> None:
        self.begin(topics)
        self.end()

    def begin(self, topics: Sequence[str]) -> None:
        """Write the next transaction, and leave it open."""
        client, identity, number = self._client, self._identity, self.committed + 1
        self._to_coordinator(txn_messages.add_partitions(identity, [(topic, 0) for topic in topics]), VERSIONS.add)
        for topic in topics:
            record = Record(0, int(time.time() * 1000), self._name.encode(), f"{self._name} {number}".encode())
            self._produce(topic, requests.batch_request(identity, self._sequences[topic], (topic, 0), [record]))
            self._sequences[topic] += 1
        self._to_coordinator(AddOffsetsToTxnRequest(group_id=self._name, **identity._asdict()), 3)
        commit = txn_messages.commit(identity, messages.Membership(self._name, "", -1), {(topics[0], 0): number})
        client.retry(lambda: _checked(client.coordinator(self._name), commit, 3))

    def end(self, *, commits: bool = True) -> None:
        self._to_coordinator(requests.end_request(self._identity, commit=commits), VERSIONS.end)
        self.committed += commits

    def _produce(self, topic: str, request: object) -> None:
        client = self._client
        client.retry(lambda: _checked(client.node(client.leader(TopicPartition(topic, 0))), request, 9))

    def _to_coordinator(self, request: object, version: int) -> Any:
        client = self._client
        return client.retry(lambda: _checked(client.coordinator(self._name, transactional=True), request, version))


def _checked(link: Link, request: Any, version: int) -> Any:
    response = link.ask(request, highest=version)
    if errors := set(codes(response)) - {ErrorCode.OPERATION_NOT_ATTEMPTED}:
        error = ServerError(min(errors), type(request).__name__)
        error.retriable |= error.code == ErrorCode.CONCURRENT_TRANSACTIONS
        raise error
    return response
