"""This module records what happens in a run of a scenario: faults, and what the services send and receive.

Invariant: events are plain data, in the order of their times.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

Partition = tuple[str, int]

FAULT: Final = "fault"
START: Final = "start"
CRASH: Final = "crash"
ASSIGNED: Final = "assigned"
DELIVERY: Final = "delivery"
COMMIT_SENT: Final = "commit sent"
"""The group may have this commit even if the service never reads the response."""
COMMIT: Final = "commit"
REFUSED: Final = "refused"
ACK: Final = "ack"
TRANSACTION: Final = "transaction"
STATEMENT: Final = "statement"
"""A database has run a statement, has refused it, or lets it wait."""
DATABASE_COMMIT: Final = "database commit"
"""A database has committed changes, even if the service never reads the reply."""
DATABASE_ROLLBACK: Final = "database rollback"
DEFECT: Final = "defect"
"""A fault of a client library, not of the service."""

WITHOUT_OFFSETS: Final = "without offsets"
EVENTS_MAX: Final = 500_000


class Event(NamedTuple):
    """An event is one entry of a run's timeline."""

    ms: int
    who: str
    """The name of a node, or of one process ("life") of a service, such as `billing-2#1`."""
    kind: str
    text: str
    offsets: dict[Partition, range]
    """For each partition concerned, the range of records that were delivered or acknowledged. A committed offset is an
    empty range."""
    detail: str
    """The kind of the fault, or the name of the group or the database."""


class Observed:
    """This class collects the events of one run, and calls the triggers that wait for them."""

    def __init__(self, clock: Callable[[], int]) -> None:
        self.clock = clock
        """Returns the milliseconds since the scenario began."""
        self.events: list[Event] = []
        self.triggers: dict[tuple[str, str], list[Callable[[], object]]] = {}
        """The callbacks to run at the next event, by process name and kind of event."""

    def add(
        self, who: str, kind: str, text: str, offsets: dict[Partition, range] | None = None, detail: str = ""
    ) -> None:
        """Record an event.  Raises OverflowError beyond `EVENTS_MAX`."""
        if len(self.events) >= EVENTS_MAX:
            raise OverflowError(f"the run has more than {EVENTS_MAX:,} events: send fewer records")
        self.events.append(Event(self.clock(), who, kind, text, offsets or {}, detail))
        for call in self.triggers.pop((who, kind), ()):
            call()


def named(partition: Partition) -> str:
    """Format a partition as Kafka's tools do: `topic-0`."""
    return f"{partition[0]}-{partition[1]}"


def spans(offsets: dict[Partition, range], most: int = 3) -> str:
    """Ranges of offsets as text; an empty range is a position."""
    texts = [
        f"{named(partition)} " + (f"{span.start}..{span[-1]}" if len(span) > 1 else f"at {span.start}")
        for partition, span in sorted(offsets.items())
    ]
    return ", ".join(texts[:most]) + (f" and {len(texts) - most} more" if len(texts) > most else "")
