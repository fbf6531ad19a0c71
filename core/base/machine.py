"""`Out` collects the output of the node's machines: effects for the driver, and facts for the rest of the node.

Invariant: a machine only adds to an `Out`; it never reads one.
"""

from typing import Any, NamedTuple, Protocol

from odradek.core.effects import Effect, Note
from odradek.core.types import Now, made


class Label(NamedTuple):
    """A label reports that a machine has taken an action of its TLA+ specification. Only the simulator reads labels."""

    subject: str
    """What the action concerns: the name of a replica's log, or `raft.labels.QUORUM`."""
    action: str
    witnesses: tuple[Any, ...]
    """The arguments of the action, in the machine's own terms, such as offsets."""


class Out:
    """An `Out` collects the effects and the facts that one step emits, each in order."""

    __slots__ = ("effects", "facts", "labels")

    def __init__(self, labels: list[Label] | None = None) -> None:
        self.effects: list[Effect] = []
        self.facts: list[Any] = []
        self.labels = labels
        """The list to which labels are appended; None unless a checker has given the node one."""

    def label(self, subject: str, action: str, *witnesses: object) -> None:
        """Report an action of a specification, if a checker collects them. A label changes nothing else. Where a step
        is frequent, or a witness must be computed, the caller tests `labels` first."""
        if self.labels is not None:
            self.labels.append(made(Label, (subject, action, witnesses)))

    def do(self, effect: Effect) -> None:
        """Emit an effect, which is an instruction for I/O. The driver performs it after the node has handled the
        current event."""
        self.effects.append(effect)

    def emit(self, fact: object) -> None:
        """Emit a fact, which is a notification inside the node. Before the current event is fully handled, the node
        routes the fact to the state machines that it concerns."""
        self.facts.append(fact)

    def note(self, text: str, **fields: object) -> None:
        """Emit a `Note` about a noteworthy event. It serves as a log line, as a metric, and as a coverage mark for the
        simulator."""
        self.effects.append(made(Note, (text, fields)))


class FileReader(Protocol):
    """A file reader is a machine that has emitted a `Read` and waits for its result."""

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Receive the bytes of the read with this ticket."""

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Handle the failure of the read with this ticket; `why` names the error."""


class FileWriter(Protocol):
    """A file writer is a machine that has emitted an effect which changes a file, and waits for its result."""

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        """The file was written, synced or removed."""

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Handle the failure of the write, sync or removal with this ticket; `why` names the error."""


class FileToken(NamedTuple):
    """A file token accompanies a read or write to the driver, and comes back with the result. It identifies the state
    machine that waits for that result (see `Broker.expect_read` and `Broker.expect_write`).

    The token is a number and not the state machine itself, so that effects remain plain data.
    """

    ticket: int
