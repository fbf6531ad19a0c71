"""This module lists the open connections of a cluster's brokers, and sums them up by client.

Invariant: a broker that does not report its connections, and connections that this user may not see, are noted as
missing.
"""

from collections.abc import Iterable
from typing import NamedTuple

from odradek.io.client import Client, missing
from odradek.io.client.admin.activity import Connection, connections_at


class ConnectedClient(NamedTuple):
    """All connections that have the same user, host, client id and library."""

    user: str
    host: str
    client_id: str
    software: str
    software_version: str
    connections: int
    age_ms: int
    """The age of the oldest connection."""
    bytes_in: int
    bytes_out: int


def list_connections(client: Client, brokers: Iterable[int] | None = None) -> list[Connection]:
    """Return the connections to these brokers (None: all live ones), by broker and then the oldest first. Raises
    `ClientError` if no broker reports any, as against Apache Kafka."""
    results = client.each_broker(lambda node, link: connections_at(link, node), brokers)
    reports = results.available_or_raise("the connections of broker {}").values()
    if any(report.hidden for report in reports):
        missing.note_hidden("connections")
    return [connection for report in reports for connection in report.listed]


def by_client(connections: Iterable[Connection]) -> list[ConnectedClient]:
    """Sum up the connections of each client. The client with the most comes first."""
    alike: dict[tuple[str, str, str, str, str], list[Connection]] = {}
    for one in connections:
        alike.setdefault((one.user, one.host, one.client_id, one.software, one.software_version), []).append(one)
    clients = [
        ConnectedClient(
            *identity,
            connections=len(some),
            age_ms=max(connection.age_ms for connection in some),
            bytes_in=sum(connection.bytes_in for connection in some),
            bytes_out=sum(connection.bytes_out for connection in some),
        )
        for identity, some in sorted(alike.items())
    ]
    return sorted(clients, key=lambda client: -client.connections)
