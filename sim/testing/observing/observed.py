"""This module records what happens in a run of a scenario: faults, and what the services send and receive.

Invariant: events are plain data, in the order of their times.
"""

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from odradek.sim.service_options import TABLE

Partition = tuple[str, int]

FAULT: Final = "fault"
START: Final = "start"
CRASH: Final = "crash"
JOIN_SENT: Final = "join sent"
"""A consumer has sent a JoinGroup request. The tag of the event is the node that it was sent to."""
JOIN_ENDED: Final = "join ended"
"""A consumer has read the response to a JoinGroup request, with or without an error."""
ASSIGNED: Final = "assigned"
DELIVERY: Final = "delivery"
"""A service has received records. An HTTP request of the test counts as a record whose topic is its route. So does
a row that the test inserts, with its table as the topic, and the test itself as the receiver."""
RESPONSE: Final = "response"
"""A service has sent the response to an HTTP request of the test. It has the tag `FAILED` unless its status is 2xx."""
COMMIT_SENT: Final = "commit sent"
"""The kind of event in which a service has sent an offset commit. The group may have the commit even if the service
never reads the response."""
COMMIT: Final = "commit"
REFUSED: Final = "refused"
LEFT: Final = "left"
"""A consumer has asked to leave its group."""
RESET: Final = "reset"
"""A consumer without a committed offset has begun at the end of a partition."""
SEND: Final = "send"
"""A producer has sent records. They may be in the log even if it never reads the response."""
ACK: Final = "ack"
WRITE_REFUSED: Final = "write refused"
LOGIN_REFUSED: Final = "login refused"
"""A connection has failed in its TLS handshake or its SASL login."""
UNSUPPORTED: Final = "unsupported"
"""A service has sent a request in a version that the broker lacks, so the broker closes the connection."""
STORED: Final = "stored"
"""The kind of event in which a service has added a value to a `Ledger`, or to a list, set or dict that it shares with
the scenario."""
HTTP_CALL: Final = "HTTP call"
"""The kind of event in which a fake web service (`World.serve_http`) has handled a request."""
MAIL: Final = "mail"
"""The stand-in of a mail server has accepted a mail. The detail of the event is the address of that server."""
SERVICE_CALL: Final = "call"
SERVICE_REPLY: Final = "reply"
"""A service of a system has called another, or has replied to such a call. The detail is the name of the call."""
OUTPUT: Final = "output"
STACK: Final = "stack"
"""A process has printed this line after the SIGQUIT that a stalled service gets."""
TRANSACTION: Final = "transaction"
STATEMENT: Final = "statement"
"""A database has run a statement, has refused it, or lets it wait."""
DATABASE_COMMIT: Final = "database commit"
"""A database has committed changes, even if the service never reads the reply."""
DATABASE_ROLLBACK: Final = "database rollback"
DEFECT: Final = "defect"
"""The kind of event that reports a known bug of a Kafka client library, for which the user's service is not to
blame."""

# The tags of events.
WITHOUT_OFFSETS: Final = "without offsets"
"""A transaction was committed, and had no offsets of a group."""
ABORTED: Final = "aborted"
NOT_A_MEMBER: Final = "not a member"
"""A commit was refused because its sender is no member of the group's current generation."""
READ_UNCOMMITTED: Final = "read_uncommitted"
"""A delivery may contain records of open or aborted transactions."""
WITHOUT_ALL_ACKS: Final = "without acks=all"
WITHOUT_ACKS: Final = "with acks=0"
"""These two are the tags of a send with `acks=1`, and of one to which the broker does not respond."""
OVERWRITES: Final = "overwrites"
"""The tag of an event for a shared list, set or dict from which values are also removed. Its contents are seen only
when a thread blocks, so a missing value does not prove that it was never added."""
FAILED: Final = "failed"
"""An HTTP call was answered with an error status, or a database has refused a statement."""
READS: Final = "reads"
"""A statement may have read data of the service."""

LOST_RESPONSE: Final = "lost-response"
"""The `detail` of the fault in which a fake web service has handled a request, and its response was lost."""
CALL_REFUSED: Final = "call-refused"
CALL_ERROR: Final = "call-error"
CALL_NO_REPLY: Final = "call-no-reply"
CALL_SLOW: Final = "call-slow"
"""These four are the `detail` of the faults that `sim service` aims at a call: it does not reach its server, it gets
the status 503, it succeeds without a reply, or its reply comes late."""
CALL_REFUSED_ONCE: Final = "call-refused-once"
CALL_ERROR_ONCE: Final = "call-error-once"
"""These two end after one attempt, so that the service's retry succeeds."""
REFUSALS: Final = (CALL_REFUSED, CALL_REFUSED_ONCE)
ERRORS: Final = (CALL_ERROR, CALL_ERROR_ONCE)
SINGLE_FAILURES: Final = (CALL_ERROR_ONCE, CALL_REFUSED_ONCE)
LOST_REPLIES: Final = (LOST_RESPONSE, "db-lost-reply", CALL_NO_REPLY)

NO_STALL: Final = "no partition stalls"
NOTHING_SKIPPED: Final = "nothing skipped"
NO_OUTAGE: Final = "requests are served again"
RECOVERY: Final = "the service recovers"
GROUP_PROMISES: Final = (NO_STALL, NOTHING_SKIPPED)
"""The names of the built-in checks whose failure (`PromiseBroken`) carries offsets of a consumer group's input."""
NO_COMMIT: Final = "a group commits"
"""The rule that a consumer breaks if it joins a group, processes its input, and never commits an offset."""
LOSS: Final = "loss"
DUPLICATE: Final = "duplicate"
WRONG_STATE: Final = "wrong state"
WRONG_ORDER: Final = "wrong order"
NEW_OUTCOME: Final = "new outcome"
"""These five name the ways in which a run of `sim service` can differ from its runs without faults."""

ANY_SERVICE: Final = "*"
SCENARIO: Final = "scenario"
"""The name of the process, and of the machine, in which the scenario itself runs."""
SOURCE: Final = "the test"
"""The name under which events show the writer of the input records."""
EVENTS_MAX: Final = 500_000
BATCH_BYTES_MAX: Final = 64 << 20
"""The events of one run keep at most this many bytes of record batches and of changes."""


class Message(NamedTuple):
    """A committed record of a topic."""

    partition: int
    offset: int
    key: bytes | None
    value: bytes | None

    def json(self) -> Any:
        """The value, parsed as JSON; None for a tombstone. Raises ValueError."""
        return None if self.value is None else json.loads(self.value)


class Change(NamedTuple):
    """A change is something that a service has done outside of Kafka."""

    target: str
    """The name under which changes of the same sort are counted, such as `ledger-1` or `INSERT INTO orders`."""
    content: str
    """The values of the change, in full. Checks and reports search them for the values of records."""
    description: str
    idempotency_key: str = ""
    may_be_idempotent: bool = False
    """Whether a repetition may be harmless, as that of an UPDATE or a PUT."""
    is_request: bool = False
    """Whether `content` is the text of a request to a store, which may concern any number of records."""
    removes_from: str = ""
    """The table or the family of keys from which the change removes something, if it does."""
    table: str = ""
    """The table, the collection or the family of keys that it changes, if that is known."""


class LogRead(NamedTuple):
    """This is what the scenario saw when it last read a partition."""

    position: int
    """The number of events before the read."""
    messages: Sequence[Message]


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
    tag: str = ""
    """A constant that refines `kind`, such as `WITHOUT_OFFSETS` or `READ_UNCOMMITTED`; empty if the kind says
    enough."""
    changes: tuple[Change, ...] = ()
    batches: Mapping[Partition, bytes] = {}
    """The record batches that were sent or delivered. Only a report decodes them."""
    seconds: float = 0.0
    """How long a fault lasts."""
    read: str = ""
    """What an HTTP call or a statement has read, if it changes nothing, such as `select from customers in db`."""


class Clients:
    """This is what the requests of the services have shown about their Kafka clients."""

    def __init__(self) -> None:
        self.groups: dict[str, set[str]] = {}
        """The topics for which each consumer group has requested or committed offsets."""
        self.subscribed: set[str] = set()
        """The topics to which a member of a group has subscribed, or of which it was given a partition."""
        self.positions: dict[Partition, int] = {}
        """The highest offset that any consumer has reached in each partition that was fetched."""
        self.starts_at_end = False
        """Whether a consumer has begun at the end of a partition, as with `auto.offset.reset=latest`."""
        self.session_ms = 0
        """The longest session timeout. The next two are the longest timeouts of a rebalance and of a transaction."""
        self.rebalance_ms = 0
        self.transaction_ms = 0
        self.software: set[str] = set()
        """The names that the client libraries have given in ApiVersions."""
        self.servers: set[str] = set()
        """The nodes, stores and web services to which a service has sent something. A store in a file is none."""
        self.connections = 0
        """How many connections the services have opened to the nodes."""
        self.replicas_max = 0
        """The largest replication factor that a service has requested for a topic."""

    @property
    def topics_read(self) -> set[str]:
        """The topics that a consumer reads or means to read, whether or not it has received a record from them."""
        return self.subscribed.union((topic for topic, _ in self.positions), *self.groups.values())

    def reached(self, partition: Partition, offset: int) -> None:
        self.positions[partition] = max(offset, self.positions.get(partition, 0))


class Observed:
    """This class collects the events of one run, and calls the triggers that wait for them."""

    def __init__(self, clock: Callable[[], int]) -> None:
        self.clock = clock
        """Returns the milliseconds since the scenario began."""
        self.events: list[Event] = []
        self.triggers: dict[tuple[str, str], list[Callable[[], object]]] = {}
        """The callbacks for the next event, by the name of a life, a service or `ANY_SERVICE`, and by kind."""
        self.logs: dict[Partition, LogRead] = {}
        self.decoded: dict[bytes, bytes] = {}
        """The JSON for each key and value that has a schema. `sim service` sets it if the run gets a report."""
        self.is_complete = True
        """False if records or changes are missing from the events, because a size limit was reached."""
        self.before_event: Callable[[], None] = lambda: None
        """Called first by `add`, to record what has happened before that event."""
        self.after_event: Callable[[Event], None] = lambda event: None
        self.clients = Clients()
        self.secrets: set[str] = set()
        """The passwords, cookies and tokens that the HTTP clients of the test have sent or received."""
        self._batch_bytes = 0
        self._counts: Counter[str] = Counter()
        self._lives: dict[str, str] = {}

    def add(
        self,
        who: str,
        kind: str,
        text: str,
        offsets: dict[Partition, range] | None = None,
        detail: str = "",
        *,
        tag: str = "",
        changes: tuple[Change, ...] = (),
        batches: Mapping[Partition, bytes] | None = None,
        seconds: float = 0.0,
        read: str = "",
    ) -> None:
        """Record an event.  Raises OverflowError beyond `EVENTS_MAX`."""
        self.before_event()
        if len(self.events) >= EVENTS_MAX:
            raise OverflowError(f"the run has more than {EVENTS_MAX:,} events: send fewer records")
        self._batch_bytes += sum(map(len, (batches or {}).values())) + sum(len(change.content) for change in changes)
        if self._batch_bytes > BATCH_BYTES_MAX:
            self.is_complete = False
            batches = dict.fromkeys(batches or (), b"")
            changes = tuple(change._replace(content="") for change in changes)
        event = Event(self.clock(), who, kind, text, offsets or {}, detail, tag, changes, batches or {}, seconds, read)
        self.events.append(event)
        self._counts[kind] += 1
        self.after_event(event)
        if kind == START:
            self._lives[service_of(who)] = who
        if self.triggers and who != SOURCE:
            for name in (who, service_of(who), ANY_SERVICE):
                for call in self.triggers.pop((name, kind), ()):
                    call()

    def add_log(self, partition: Partition, messages: Sequence[Message]) -> None:
        """Note the committed records of a partition, as the scenario has just read them."""
        self.logs[partition] = LogRead(len(self.events), messages)

    @property
    def faults(self) -> int:
        """How many faults have struck."""
        return self._counts[FAULT]

    def latest_life(self, service: str) -> str:
        """Return the name of the latest process of a service, such as `billing-2#1`, or the given name if it is not
        that of a service."""
        return self._lives.get(service, service)


def service_of(life: str) -> str:
    """Return the name of the service to which a process belongs: `billing-2` for `billing-2#1`."""
    return life.partition("#")[0]


def named(partition: Partition) -> str:
    """Format a partition as Kafka's tools do: `topic-0`."""
    return f"{partition[0]}-{partition[1]}"


def program_of_life(life: str) -> str:
    """Return the name that all instances of a service share: `billing` for `billing-2#1`."""
    return service_of(life).rpartition("-")[0]


def is_table(topic: str) -> bool:
    """Return whether a name is that of a table, such as `the table outbox`."""
    return topic.startswith(TABLE)


def is_route(topic: str) -> bool:
    """Return whether a name is that of an HTTP route, such as `POST orders:8080/orders`. No topic has a blank."""
    return " " in topic and not is_table(topic)


def noun_of(topic: str) -> str:
    """Return what reports call an input of this topic, route or table."""
    return "request" if is_route(topic) else "row" if is_table(topic) else "record"


def located(partition: Partition, offset: int) -> str:
    """Return the position of a record, a request or a row as text."""
    topic, _ = partition
    return f"{noun_of(topic)} {offset} of {topic}" if " " in topic else f"{named(partition)} at {offset}"


def spans(offsets: dict[Partition, range], most: int = 3) -> str:
    """Ranges of offsets as text; an empty range is a position."""
    texts = [
        f"{named(partition)} " + (f"{span.start}..{span[-1]}" if len(span) > 1 else f"at {span.start}")
        for partition, span in sorted(offsets.items())
    ]
    return ", ".join(texts[:most]) + (f" and {len(texts) - most} more" if len(texts) > most else "")
