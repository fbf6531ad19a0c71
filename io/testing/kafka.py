"""`Kafka` has what a `Broker` and a `Cluster` share: the verbs of a test, a schema registry, and `reset`.

Invariant: every wait ends as soon as its condition holds, and has a timeout. Injected faults never strike a verb,
because they are meant for the application under test.
"""

import os
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import socket
    from datetime import timedelta

    from odradek.io.client import Client
    from odradek.io.registry.service import SchemaRegistry
    from odradek.io.testing.topics import Input, Message
    from odradek.io.tools.apply.declarations import Declared

type Init = str | os.PathLike[str] | Sequence[str | os.PathLike[str]]

TIMEOUT_S = 30.0
GRACE_S = 5.0
"""How long after the timeout of a wait its requests may go on. Its last check and its explanation need them."""
AUTO_CREATE = "auto.create.topics.enable"

entered: weakref.WeakKeyDictionary[Kafka, None] = weakref.WeakKeyDictionary()
"""The brokers and clusters whose `with` block is open, the oldest first. pytest reports on them, because a fixture may
give its test only an address."""


class Kafka(ABC):
    """One or more brokers, as a test uses them. `timeout` is in seconds. A wait that passes it raises AssertionError,
    and a request that the brokers refuse raises `ClientError`."""

    def __init__(self, init: Init) -> None:
        self.client_config: dict[str, str] = {}
        """The TLS and SASL properties with which the verbs connect, such as `security.protocol`."""
        self._declared: Declared | None = None
        self._is_set_up = False
        self._registry: SchemaRegistry | None = None
        self._registry_socket: socket.socket | None = None
        """It outlives each instance of the registry, so that a reset keeps the address."""
        self._registry_instance = ExitStack()
        self._registry_pid = 0
        if paths := [init] if isinstance(init, str | os.PathLike) else init:
            from odradek.io.tools.apply.declared import read_declared  # noqa: PLC0415 - start-up time

            self._declared = read_declared([os.fspath(path) for path in paths], {}, registry=True)

    @property
    @abstractmethod
    def bootstrap_servers(self) -> str: ...

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def stop(self) -> None: ...

    @abstractmethod
    def _configs(self) -> list[dict[str, str]]:
        """The settings for the next start of each node."""

    @abstractmethod
    def _serving_addresses(self) -> list[str]:
        """The addresses of the nodes that are neither stopped nor paused."""

    @abstractmethod
    def _log_files(self) -> list[str]: ...

    @abstractmethod
    def _check_data_is_temporary(self) -> None:
        """Raise ValueError if any data would outlive the brokers."""

    @abstractmethod
    def _erase(self) -> None:
        """Kill the nodes, and give them empty data directories of the same cluster."""

    @abstractmethod
    def hazards(self) -> list[str]: ...

    def create_topic(
        self, name: str, partitions: int = 1, config: Mapping[str, object] | None = None, *, timeout: float = TIMEOUT_S
    ) -> None:
        """Create a topic, and return when it can be written and read through every running node."""
        from odradek.io.testing.topics import create, wait_until_served  # noqa: PLC0415 - start-up time

        __tracebackhide__ = True
        with self._waiting(f"create the topic {name}", timeout) as client:
            create(client, name, partitions, config or {})
            wait_until_served(client, self._serving_addresses(), [name])

    def produce(
        self,
        topic: str,
        records: Iterable[Input],
        *,
        schema_registry: SchemaRegistry | str | None = None,
        timeout: float = TIMEOUT_S,
    ) -> None:
        """Write values or (key, value) pairs, and return when all are acknowledged.

        Bytes and None stay as they are. Text is written as UTF-8, and anything else as JSON, unless the registry has a
        schema for it. `schema_registry` is a registry or its URL, if it is not that of these brokers.
        """
        from odradek.io.testing.topics import produce  # noqa: PLC0415 - start-up time

        __tracebackhide__ = True
        with self._waiting(f"write to {topic}", timeout) as client:
            produce(client, topic, records, self._registry_url(schema_registry))

    def read(
        self,
        topic: str,
        *,
        count: int | None = None,
        schema_registry: SchemaRegistry | str | None = None,
        timeout: float = TIMEOUT_S,
    ) -> list[Message]:
        """Return all committed records of a topic, by partition and offset.

        With `count`, wait until there are at least so many; the topic need not exist yet. Without it, wait only for
        the transactions that are open now.
        """
        from odradek.io.testing.topics import read  # noqa: PLC0415 - start-up time

        __tracebackhide__ = True
        with self._waiting(f"read {topic}", timeout) as client:
            return read(client, topic, count, timeout, self._registry_url(schema_registry))

    def settled(self, group: str, topics: Iterable[str] = (), *, timeout: float = TIMEOUT_S) -> None:
        """Wait until a group has committed every committed record of `topics`, by default of those to which it
        subscribes or has committed. A group without any topic is not settled."""
        from odradek.io.testing.groups import wait_until_settled  # noqa: PLC0415 - start-up time

        __tracebackhide__ = True
        with self._waiting(f"watch the group {group}", timeout) as client:
            wait_until_settled(client, group, [topics] if isinstance(topics, str) else list(topics), timeout)

    def clean(self, topic: str, after: str | timedelta = "0s", *, timeout: float = TIMEOUT_S) -> None:
        """Apply retention and compaction to the records that a topic has now, as if the time `after` had passed, such
        as "8d". Returns when both are done. It needs `faults=True`."""
        from odradek.io.base.quantities import duration_ms  # noqa: PLC0415 - start-up time
        from odradek.io.faults.control import Faults  # noqa: PLC0415

        __tracebackhide__ = True
        after_ms = duration_ms(after) if isinstance(after, str) else round(after.total_seconds() * 1000)
        with self._waiting(f"clean {topic}", timeout) as client:
            Faults(lambda: client).clean(topic, after_ms)

    def report(self, since: float = 0.0) -> list[str]:
        """Return sentences about the trouble that clients have had since this `time.time()`: refused requests, failed
        logins, topics that were created by accident, and groups that are not settled. It takes a few seconds at most,
        and raises nothing. `hazards` has the skipped records."""
        from odradek.io.testing.report import sentences  # noqa: PLC0415 - start-up time

        if not self._log_files():  # The brokers are closed, and another server may have their ports.
            return []
        connect = partial(self._client, ",".join(self._serving_addresses()) or self.bootstrap_servers)
        return sentences(connect, self._log_files(), int(since * 1000))

    def start_registry(self, listening: socket.socket | None = None) -> SchemaRegistry:
        """Start a schema registry that ends with these brokers, unless it runs, and return it. It takes over the socket
        `listening`, or uses a free port. Raises `Failed`."""
        if self._registry is None:
            from odradek.io.web.extras import require  # noqa: PLC0415 - start-up time

            require("registry", "schema_registry")
            from odradek.io.registry.service import SchemaRegistry  # noqa: PLC0415 - it needs that extra
            from odradek.io.web.site import Site, bound  # noqa: PLC0415

            self._registry_socket = self._registry_socket or listening or bound("127.0.0.1:0")
            connect = partial(self._client, self.bootstrap_servers, "odradek-registry")
            instance = SchemaRegistry(connect, Site(self._registry_socket.dup()))
            self._registry = self._registry_instance.enter_context(instance)
            self._registry_pid = os.getpid()
        return self._registry

    def reset(self, set_up: Callable[[], None] | None = None) -> None:
        """Return the brokers and their registry to the state after their first start, at the same addresses. `set_up`
        creates further topics after those of `init`, and may be called twice, each time on fresh brokers.

        Raises ValueError, before any change, unless the data is temporary.
        """
        from odradek.io.base.errors import Failed  # noqa: PLC0415 - start-up time
        from odradek.io.client.errors import ClientError  # noqa: PLC0415

        self._check_data_is_temporary()
        if self._declared is None and set_up is None:
            self._start_afresh(None)
            return
        # A client that is still running may name a declared topic first, which then gets the default settings and no
        # records. That can also make the set-up fail. Any other failure recurs below.
        with suppress(Failed, ClientError):
            self._start_afresh(set_up)
            if not self._has_auto_created_topics():
                return
        with self._without_auto_creation():
            self._start_afresh(set_up)
        self._stop_registry()
        self.stop()
        self.start()
        if self._registry_socket is not None:
            self.start_registry()

    def _start_afresh(self, set_up: Callable[[], None] | None) -> None:
        self._stop_registry()
        self._erase()
        self._is_set_up = False
        self.start()
        if set_up is not None:
            set_up()

    def _has_auto_created_topics(self) -> bool:
        from odradek.io.client.admin.notes import NoteKind, describe_notes  # noqa: PLC0415 - start-up time

        with self._waiting("check the reset", TIMEOUT_S) as client:
            return any(note.kind is NoteKind.TOPIC_CREATED for note in describe_notes(client).notes)

    @contextmanager
    def _without_auto_creation(self) -> Iterator[None]:
        """Nodes that start within this block create no topic that a client merely names."""
        originals = [dict(config) for config in self._configs()]
        for config in self._configs():
            config[AUTO_CREATE] = "false"
        try:
            yield
        finally:
            for config, original in zip(self._configs(), originals, strict=True):
                config.clear()
                config.update(original)

    def _set_up(self) -> None:
        """Start the registry if it is needed, and create what `init` declares. A restart does not repeat that."""
        if self._is_set_up:
            return
        if self._registry_socket is not None or (self._declared is not None and self._declared.schemas):
            self.start_registry()
        if self._declared is not None:
            from odradek.io.testing.declared import provide  # noqa: PLC0415 - start-up time

            provide(self._declared, self.bootstrap_servers, self._registry_url(None), self._warn_once)
        self._is_set_up = True

    @abstractmethod
    def _warn_once(self, sentences: list[str]) -> None: ...

    def _stop_registry(self) -> None:
        self._registry = None
        if self._registry_pid == os.getpid():  # A fork does not have its threads.
            self._registry_instance.close()

    def close_registry(self) -> None:
        """End the schema registry, if one runs, and free its port."""
        self._stop_registry()
        if self._registry_socket is not None:
            self._registry_socket.close()
        self._registry_socket = None

    def _registry_url(self, chosen: SchemaRegistry | str | None) -> str | None:
        registry = chosen or self._registry
        return registry if registry is None or isinstance(registry, str) else registry.url

    def _client(self, brokers: str, client_id: str, **limits: float) -> Client:
        from odradek.io.client import Client  # noqa: PLC0415 - start-up time

        return Client(brokers, client_id=client_id, security=self.client_config or None, **limits)

    @contextmanager
    def _waiting(self, action: str, timeout: float) -> Iterator[Client]:
        """Yield a client for a verb. If the brokers do not serve it in time, raise AssertionError."""
        from odradek.io.client.errors import TimedOut, Unreachable  # noqa: PLC0415 - start-up time
        from odradek.io.faults.fault import CONTROL_CLIENT  # noqa: PLC0415

        __tracebackhide__ = True
        if not timeout >= 0:
            raise ValueError(f"the timeout is {timeout}: use a number of seconds")
        if not (addresses := self._serving_addresses()):
            raise AssertionError(f"cannot {action}: no broker is running")
        limits = {"patience_s": max(timeout, 1.0), "deadline_s": timeout + GRACE_S}
        try:
            with self._client(",".join(addresses), CONTROL_CLIENT, **limits) as client:
                yield client
        except (TimedOut, Unreachable) as error:
            raise AssertionError(f"cannot {action} within {timeout:g} s: {error}") from None
