"""This module is the client side of fault injection: it sets, lists and removes the faults of running nodes.

Invariant: when `add` returns, the fault is in force on each chosen node.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from secrets import token_hex
from typing import Any, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER_LOGGER, change_configs, describe_configs
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.errors import ClientError, Unreachable
from odradek.io.client.tasks import together
from odradek.io.faults.fault import CLEANING, CONTROL_CLIENT, EVERY_FAULT, SETTING, Fault, decoded, encoded


class Listed(NamedTuple):
    """A `Listed` is a fault on one node, with the number of requests that it has affected there."""

    id: str
    node: int
    fault: Fault
    hits: int


class Faults:
    """`Faults` controls the faults of `nodes`, or of all live brokers. `connect` makes a client.

    `where` selects requests by any of `client_id`, `api`, `topic`, `partition` and `times`.  Methods raise ValueError
    for an invalid fault, and `ClientError`.
    """

    def __init__(self, connect: Callable[[], Client], nodes: Sequence[int] = ()) -> None:
        self._connect = connect
        self._nodes = nodes

    def error(self, code: str | int, *, api: str, **where: Any) -> Injected:
        """Add a fault that rejects requests of `api` with an error code. The rejected requests have no effect."""
        return self.add(Fault("error", api=api, error=str(code), **where))

    def full(self, **where: Any) -> Injected:
        """Add a fault that rejects writes, as a node with a full disk does."""
        return self.add(Fault("full", **where))

    def clog(self, ms: int, *, way: str = "out", **where: Any) -> Injected:
        """Add a fault that delays responses by `ms` milliseconds. With `way="in"`, it delays requests before they are
        served instead."""
        return self.add(Fault("clog", ms=ms, way=way, **where))

    delay = clog

    def drop(self, *, way: str = "out", **where: Any) -> Injected:
        """Add a fault that makes the node serve requests but never respond. With `way="in"`, the requests are not
        served either."""
        return self.add(Fault("drop", way=way, **where))

    def reset(self, *, way: str = "out", **where: Any) -> Injected:
        """Add a fault that makes the node serve a request and then close the connection instead of responding. With
        `way="in"`, the request is not served either."""
        return self.add(Fault("reset", way=way, **where))

    def add(self, fault: Fault) -> Injected:
        name = token_hex(4)
        self._set(name, encoded(fault.checked()))
        return Injected(self, name)

    def remove(self, name: str) -> None:
        self._set(name, None)

    def clear(self) -> None:
        """Remove all faults."""
        self.remove(EVERY_FAULT)

    def clean(self, topic: str, after_ms: int) -> None:
        """Apply retention and compaction to a topic, as if `after_ms` had passed, and return when its replicas on all
        running nodes are done."""
        request: dict[str, str | None] = {f"{CLEANING}{token_hex(8)}": f"{topic} {after_ms}"}
        with self._session() as (client, by_node):
            partitions = [TopicPartition(topic, at.number) for at in client.topics([topic])[topic].partitions]
            offsets_at(client, dict.fromkeys(partitions, LATEST))  # It waits until each partition has a leader.

            def clean_on(node: int) -> None:
                request_once = partial(change_configs, client, BROKER_LOGGER, str(node), request)
                client.retry(request_once, retriable=[ErrorCode.REQUEST_TIMED_OUT])

            together(by_node, clean_on).checked()

    def listed(self) -> list[Listed]:
        with self._session() as (_, by_node):
            return [fault for faults in by_node.values() for fault in faults]

    def _set(self, name: str, text: str | None) -> None:
        with self._session() as (client, by_node):
            for node in by_node:
                change_configs(client, BROKER_LOGGER, str(node), {name: text})

    @contextmanager
    def _session(self) -> Iterator[tuple[Client, dict[int, list[Listed]]]]:
        """Connect, and yield the client with the current faults of each node. Unless nodes were named, an unreachable
        node is skipped: one that was just killed is still in the metadata."""
        with self._connect() as client:
            client.client_id = CONTROL_CLIENT
            nodes = list(self._nodes)
            for node in () if nodes else sorted(client.nodes()):
                with suppress(Unreachable):
                    client.node(node)
                    nodes.append(node)
            if not nodes:
                raise ClientError("no broker can be reached at its advertised address")
            yield client, {node: _faults_of(client, node) for node in nodes}


def _faults_of(client: Client, node: int) -> list[Listed]:
    entries = describe_configs(client, BROKER_LOGGER, [str(node)])[str(node)]
    try:
        return [Listed(entry.name, node, *decoded(entry.value or "")) for entry in entries]
    except ValueError:  # These are its real loggers.
        raise ClientError(
            f"broker {node} accepts no faults: start it with --faults, faults=True or {SETTING}=true"
        ) from None


class Injected:
    """A fault that was added.  As a context manager, it is removed at the end of the block."""

    def __init__(self, faults: Faults, name: str) -> None:
        self.id = name
        self._faults = faults
        self._final: int | None = None

    @property
    def hits(self) -> int:
        """The number of requests that the fault has affected, on the nodes that still run. It stays known after
        `remove`."""
        if self._final is not None:
            return self._final
        return sum(fault.hits for fault in self._faults.listed() if fault.id == self.id)

    def remove(self) -> None:
        with suppress(Unreachable):  # A node that has ended has no faults.
            self._final = self.hits
            self._faults.remove(self.id)

    def __enter__(self) -> Injected:
        return self

    def __exit__(self, *error: object) -> None:
        self.remove()
