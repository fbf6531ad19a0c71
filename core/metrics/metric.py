"""This module defines the types that declare the metrics of a node.

A `Table` names a collection of items, such as topics or replicas, and the metrics that are read from each item.
`survey` does the reading; the driver formats and serves the result.

Invariant: a new metric is one new `Metric` in a table.
"""

from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from typing import Any, NamedTuple, Protocol

from odradek.core.kernel.broker import Broker
from odradek.core.kernel.lifecycle import Lifecycle, Stage
from odradek.core.log.store import Store

Labels = tuple[tuple[str, str], ...]
"""The names and values of a metric's labels, in the spelling of Apache Kafka's tags (`clientId`)."""

Key = tuple[str | int, ...]
"""The values of the labels of one item."""


class Kind(Enum):
    """The type of a metric: how its value is read and shown."""

    GAUGE = "gauge"
    """A number that rises and falls."""

    COUNTER = "counter"
    """A sum since the process started."""

    RATE = "rate"
    """Read as a counter, and shown as its growth per second over about the last minute."""

    TIMES = "times"
    """Read as `Durations`, and shown as percentiles of the last minutes in milliseconds, as in Apache Kafka."""

    HISTOGRAM = "histogram"
    """Read as `Durations`, and shown with all its buckets, in seconds."""


class Metric(NamedTuple):
    """The declaration of one metric."""

    name: str
    help: str
    read: Callable[[Any], Any]
    """Returns the value for an item of the metric's table; None if the item has no value."""
    kind: Kind = Kind.GAUGE
    flat_name: str = ""
    """Another name of the metric, for those dashboards for Apache Kafka that spell it differently. It replaces `name`
    if `http.metrics.names` is `flat`; empty if both are the same."""
    aggregate_labels: Labels = ()
    """The labels of a value that belongs to no single item: a sum or a peak."""


class NamedReading(NamedTuple):
    """A value together with the declaration of its metric, for metrics that are not known in advance, such as those
    that clients push."""

    metric: Metric
    labels: Labels
    value: float


class Table(NamedTuple):
    """A collection of items, and the metrics that are read from them.

    The collection may be large.  It is read a few items at a time, and the node runs in between.
    """

    items: Callable[[Any], Iterable[Any]]
    """A function that returns this table's items, such as topics or replicas, from a `Source`.

    It must copy the collection, whole or in parts, because the node runs and may change it while the items are read. It
    yields None in place of an item that it skips, so that the reader can also pause during a long search.
    """
    labels: tuple[str, ...] = ()
    """The names of the labels of the metrics in `each`."""
    key: Callable[[Any], Key] = lambda item: ()
    """Returns the values of `labels` for an item."""
    each: tuple[Metric, ...] = ()
    """The metrics that have one value for every item."""
    sums: tuple[Metric, ...] = ()
    """The metrics that have one value: the sum over all items."""
    peaks: tuple[Metric, ...] = ()
    """The metrics that have one value: the maximum over all items."""
    groups: tuple[Metric, ...] = ()
    """The metrics that count the items, by the labels that their `read` returns."""
    role: str = ""
    """If set, only nodes with this process role have the metrics."""
    has_named_readings: bool = False
    """Whether the items are `NamedReading`s."""


class ObservedNode(Protocol):
    """The parts of a `Node` from which its metrics and its readiness are read."""

    broker: Broker
    store: Store
    life: Lifecycle

    @property
    def stage(self) -> Stage: ...


class Source(Protocol):
    """What metrics are read from.

    `notes` counts how often each note (log line) occurred since the process started, by its text.
    """

    @property
    def node(self) -> ObservedNode: ...
    @property
    def notes(self) -> Mapping[str, int]: ...
