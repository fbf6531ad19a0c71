"""This module lets a command that covers all topics go on when some of them are deleted, or deleted and created again.

A command lists the topics with a `Coverage`, and works inside its `with` block. There, the calls about several topics
or partitions leave out of their `Results` each covered topic that has *vanished*, and do not retry it.

One error does not prove that a topic has vanished, because the broker may not have learnt of a new topic yet. But the
metadata of one broker only moves forward. So the *witness* is the connection on which the topic was listed: if that
broker now reports the topic as unknown, or with another id, the topic was deleted. Without that connection, all live
brokers must agree.

Invariant: a topic is left out only on this evidence, and is then reported once. A denied request is no evidence.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from contextvars import ContextVar
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.types import NO_TOPIC_ID
from odradek.io.client.errors import ClientError, ServerError, error_of
from odradek.io.client.link import Link
from odradek.io.client.results import Results
from odradek.io.client.tasks import together

if TYPE_CHECKING:
    from odradek.io.client import Client, Cluster, Topic, TopicPartition


UNKNOWN_TOPIC = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)

_ACTIVE: ContextVar[Mapping[Client, Coverage]] = ContextVar("coverages", default=MappingProxyType({}))
"""The innermost `with` block of each client. A task inherits the blocks around it, and can have its own."""


class Vanished(NamedTuple):
    """A topic or a group that was deleted while a command worked on it."""

    noun: str
    name: str
    is_created_again: bool = False

    @property
    def subject(self) -> str:
        return f"{self.noun} {self.name}"

    @property
    def fate(self) -> str:
        return f"was deleted{' and created again' if self.is_created_again else ''} meanwhile"

    def __str__(self) -> str:
        return f"{self.subject} {self.fate}, and is left out"


ReportVanished = Callable[[Vanished], object]


class Coverage:
    """The topics on which a command works although its user has not named them: all topics, or else `names`, which the
    command has derived itself, for example from a group's offsets.

    The constructor requests their metadata, and raises `ClientError`. `report` gets each topic that vanishes.
    """

    def __init__(
        self, client: Client, names: Iterable[str] | None = None, report: ReportVanished = lambda vanished: None
    ) -> None:
        wanted = None if names is None else tuple(dict.fromkeys(names))

        def list_topics() -> tuple[Link, Cluster]:
            link = client.any()
            return link, client.cluster(wanted, through=link)

        self._client = client
        self._report = report
        self._witness, self.listing = client.retry(list_topics)
        self._covered = dict(self.listing.topics)
        """The metadata from the listing, for each topic that is covered and has not vanished."""
        self.vanished: dict[str, Vanished] = {}

    def __enter__(self) -> Coverage:
        self._token = _ACTIVE.set({**_ACTIVE.get(), self._client: self})
        return self

    def __exit__(self, *error: object) -> None:
        _ACTIVE.reset(self._token)

    def limit_to(self, names: Iterable[str]) -> None:
        """Cover only these topics from now on. If any other topic is deleted, the calls about it fail as usual."""
        self._covered = {name: self._covered[name] for name in names if name in self._covered}

    def extend(self, is_wanted: Callable[[Topic], bool]) -> dict[str, Topic]:
        """List the topics again, and also cover the wanted ones that were created since. Returns the present metadata
        of the covered topics. Raises `ClientError`."""
        client = self._client
        listing = client.retry(lambda: client.cluster(None, through=self._witness if self._witness.usable else None))
        for name, topic in listing.topics.items():
            if not self.covers(name) and is_wanted(topic):
                self._covered[name] = self.listing.topics[name] = topic
        covered = [topic for name, topic in listing.topics.items() if name in self._covered]
        return {topic.name: topic for topic in covered if not self.is_replaced(topic)}

    def covers(self, name: str) -> bool:
        return name in self._covered or name in self.vanished

    def is_replaced(self, topic: Topic) -> bool:
        """Whether this is the metadata of another topic than the covered one of the same name."""
        listed = self.listing.topics[topic.name].id if self.covers(topic.name) else NO_TOPIC_ID
        return NO_TOPIC_ID not in (listed, topic.id) and listed != topic.id

    def remaining(self) -> dict[str, Topic]:
        """Examine all covered topics once more, and return the listed topics that have not vanished, sorted by name.
        Call this after the last request: one that names a topic without its id may have reached a newer topic. A
        topic that cannot be examined now is returned too, because only evidence leaves one out."""
        self.examine(self._covered)
        return {name: topic for name, topic in sorted(self.listing.topics.items()) if name not in self.vanished}

    def examine(self, names: Iterable[str]) -> dict[str, ClientError | None]:
        """Find out which of these topics have vanished. Each other covered one gets a result: None if it certainly
        exists, and otherwise the error that leaves this in doubt. Nothing is retried."""
        covered = [name for name in dict.fromkeys(names) if name in self._covered]
        try:
            views = self._views(covered) if covered else []
        except ClientError as error:
            return dict.fromkeys(covered, error)
        results: dict[str, ClientError | None] = {}
        for name in covered:
            seen = [view.topics[name] for view in views if name in view.topics]
            errors = [self._error_of(topic) for topic in seen]
            if None in errors:
                results[name] = None
            elif not seen or len(seen) < len(views):
                results[name] = ServerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic {name}")
            elif doubts := [error for error in errors if error and error.code not in UNKNOWN_TOPIC]:
                results[name] = doubts[0]
            elif name in self._covered:  # Another task may have been first.
                self.vanished[name] = Vanished("topic", name, any(map(self.is_replaced, seen)))
                del self._covered[name]
                self._report(self.vanished[name])
        return results

    def _error_of(self, topic: Topic) -> ServerError | None:
        return error_of(ErrorCode.UNKNOWN_TOPIC_ID if self.is_replaced(topic) else topic.error, f"topic {topic.name}")

    def _views(self, names: list[str]) -> Collection[Cluster]:
        """Request the metadata of these topics from the witness, or else from all live brokers. The witness proves
        nothing about a topic that it did not have."""
        client = self._client
        did_witness_have_all = all(self._covered[name].partitions for name in names)
        if self._witness.usable and did_witness_have_all:
            with suppress(ClientError):
                return [client.cluster(names, through=self._witness)]
        nodes = client.cluster(()).nodes
        return together(nodes, lambda node: client.cluster(names, through=client.node(node))).checked().values()


def coverage_of(client: Client) -> Coverage | None:
    """Return the coverage in whose `with` block the caller runs, if there is one."""
    return _ACTIVE.get().get(client)


def vanished_among(client: Client, names: Iterable[str]) -> set[str]:
    """Examine these topics, and return those that have vanished. Outside of a coverage, none has."""
    coverage = coverage_of(client)
    if coverage is None:
        return set()
    names = list(names)
    coverage.examine(names)
    return coverage.vanished.keys() & names


def without_vanished[T](client: Client, values: Mapping[TopicPartition, T | ClientError]) -> Results[TopicPartition, T]:
    """Examine the topics of these partitions, and return the entries of those that have not vanished."""
    vanished = vanished_among(client, (partition.topic for partition in values))
    return Results({partition: value for partition, value in values.items() if partition.topic not in vanished})
