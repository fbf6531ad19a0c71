"""This module defines the common interface of the client libraries in a soak run, and finds the driver of each library.

Invariant: a driver is used by one thread, and discarded after the first operation whose result is unknown.
"""

import importlib
import importlib.util
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple, Protocol

from tests.soak.scribe import Key

BEGINNING = -2
STORED = -1000
"""Where to read from, besides an offset: the beginning, or what the group committed (the beginning, if nothing)."""


class Settings(NamedTuple):
    """What a client is made with.  `delivery_s` is how long a producer goes on trying."""

    bootstrap: str
    group: str
    delivery_s: float
    request_s: float
    session_s: float = 6.0
    security: Mapping[str, str] = MappingProxyType({})
    """The settings for TLS and SASL.  Only the driver of librdkafka takes them."""


class Record(NamedTuple):
    """A record as sent (offset -1) or as read."""

    place: Key
    offset: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    timestamp: int  # milliseconds


class Told(NamedTuple):
    """What a producer was told of one record: its offset, or the error's name.  Both None: nothing yet."""

    offset: int | None
    error: str | None


class Rebalance(NamedTuple):
    event: str  # assigned | revoked | lost
    places: tuple[Key, ...]
    generation: int  # NO_GENERATION: the library did not say


NO_GENERATION = -1


class Unknown(Exception):
    """The operation failed or timed out; the message is the library's."""


class Driver(Protocol):
    """A producer and a consumer.  Whatever fails raises Unknown, except where an error is an answer."""

    def __init__(self, settings: Settings) -> None: ...

    def assign(self, starts: dict[Key, int]) -> None:
        """Read these places from these offsets, or BEGINNING, or STORED; no others."""

    def subscribe(self, topics: Sequence[str]) -> None: ...

    def send(self, records: Sequence[Record], within_s: float) -> list[Told]:
        """Send all at once, and wait for what is told of each."""

    def poll(self, wait_s: float, records_max: int) -> list[Record]: ...

    def rebalances(self) -> list[Rebalance]:
        """What happened to the subscription since the last call."""

    def generation(self) -> int:
        """Of the group that this consumer is a member of now; NO_GENERATION if of none."""

    def commit(self, offsets: dict[Key, int]) -> str | None:
        """Commit, wait, and give the error's name or None."""

    def committed(self, places: Sequence[Key]) -> dict[Key, int | None]: ...

    def ends(self, places: Sequence[Key]) -> dict[Key, int]: ...

    def close(self) -> None:
        """Drop everything; what was not sent need not be."""


class Library(NamedTuple):
    module: str
    driver: str
    needs: str


LIBRARIES = {
    "librdkafka": Library("tests.soak.librdkafka", "Librdkafka", "confluent_kafka"),
    "kafka-python": Library("tests.soak.kafkapython", "KafkaPython", "kafka"),
    "aiokafka": Library("tests.soak.aio", "Aiokafka", "aiokafka"),
}


def driver_of(name: str) -> type[Driver]:
    library = LIBRARIES[name]
    found: type[Driver] = getattr(importlib.import_module(library.module), library.driver)
    return found


def error_name(code: int) -> str:
    """The protocol's name of an error code, in capitals; a library's own codes are below zero and keep their number."""
    from kio.schema.errors import ErrorCode  # noqa: PLC0415 (only a run needs it)

    try:
        return ErrorCode(code).name.upper()
    except ValueError:
        return f"CODE_{code}"
