"""This module stores a history, the list of all that clients did and saw, in columns of numbers.

The terms are those of Jepsen. A *process* is a client. An *operation* is a send, a poll or a transaction, and takes two
*lines* of the history: its invocation and its completion. Lines are numbered from 1, in the order of time. A *key* is a
partition, and a *value* identifies one record in it. `reader.py` has the format of the lines.

Keys, values and operations are numbered from 0 (`key_id`, `value_id`, `op`), and these numbers index the columns.
Values of two keys never share an id. A read thus costs twelve bytes, for the id of the value and its offset, so that
millions of reads fit in memory.

In the named tuples, `key` is a key id, `type` is an outcome, and `invoked` and `completed` are lines, not times.
The *final phase* follows the line `final`. In it, clients read the keys from the beginning, to show what was lost.

Invariant: operations are numbered in the order of their completion.
"""

from array import array
from collections.abc import Iterator
from typing import NamedTuple

from odradek.sim.history.shares import ShareHistory

type_names = ("ok", "fail", "info")
OK, FAIL, INFO = range(3)
"""The *type* of an operation is its outcome: it succeeded, it certainly had no effect, or its outcome is unknown."""
kind_names = ("send", "poll", "txn")
SEND, POLL, TXN = range(3)
"""The *kind* of an operation: it only sends, it only polls, or it is a transaction that may do both."""
UNKNOWN = -1

Value = int | str


class Move(NamedTuple):
    """A change of a consumer's position that is not a poll: assign, subscribe, seek."""

    before_op: int  # applies before the operation with this number
    line: int
    process: int
    name: str  # assign | subscribe | seek
    type: int
    positions: dict[int, int | None]  # key → offset the next read starts from; None: unchanged or unknown


class Commit(NamedTuple):
    """One attempt to commit a group's offset of one key."""

    group: str
    key: int
    offset: int
    type: int
    invoked: int
    completed: int
    generation: int  # -1: no generation
    member: str
    classic: bool  # False: the consumer protocol of KIP-848, where members of one group differ in epoch
    incarnation: int
    """How often the group had been removed before. Its generations begin at 1 again each time."""


class Fetched(NamedTuple):
    """This is a committed offset that a client fetched. `offset` is None if the broker had none."""

    group: str
    key: int
    offset: int | None
    invoked: int
    completed: int


class EndSeen(NamedTuple):
    """This is an end offset that ListOffsets returned."""

    key: int
    end: int
    epoch: int | None  # the leader epoch, if the history has it
    stable: bool  # the last stable offset, not the high watermark
    invoked: int
    completed: int


class Owned(NamedTuple):
    """This entry says that a group member was assigned a partition (a "key" of the history) in a generation."""

    group: str
    generation: int
    key: int
    member: str
    line: int
    classic: bool
    incarnation: int


class ChangedFields(NamedTuple):
    """A record whose timestamp, headers or key bytes were read differently from how they were sent (canonical JSON of
    both)."""

    value_id: int
    op: int
    sent: str
    read: str


class History:
    """The operations of all clients, as columns of numbers. `Reader` fills it once, and the rules only read it."""

    __slots__ = (
        "began_ns",
        "causes",
        "changed_fields",
        "commits",
        "completed",
        "ended_ns",
        "ends",
        "entries",
        "fetched",
        "fields",
        "final_keys",
        "final_line",
        "first_run",
        "first_write",
        "ids_by_value",
        "invoked",
        "key_ids",
        "key_names",
        "kinds",
        "moves",
        "owned",
        "process_names",
        "processes",
        "read_offset",
        "read_value",
        "rebalanced",
        "run_key",
        "run_start",
        "shares",
        "transactional",
        "transactional_keys",
        "types",
        "uncommitted",
        "value_key",
        "value_line",
        "value_writer",
        "values",
        "write_offset",
        "write_value",
    )  # fmt: skip

    def __init__(self) -> None:
        self.shares = ShareHistory()
        self.entries = 0
        """The number of lines in the history."""
        # keys and values
        self.key_ids: dict[str, int] = {}
        self.key_names: list[str] = []
        self.ids_by_value: list[dict[Value, int]] = []
        """By key id: the id of each value of that key."""
        self.values: list[Value] = []
        """By value id: the value itself."""
        self.value_key = array("i")
        """By value id: the id of its key."""
        self.value_line = array("q")
        """By value id: the line at which its send was invoked, or 0 if it was never sent."""
        self.value_writer = array("i")
        """By value id: the operation that sent it, or UNKNOWN."""
        self.fields: dict[int, str] = {}
        """By value id: the timestamp, headers and record key with which it was sent, as JSON."""
        self.changed_fields: list[ChangedFields] = []
        # processes
        self.process_names: list[str] = []
        # operations
        self.kinds = bytearray()
        self.types = bytearray()
        self.transactional = bytearray()
        """By operation: 1 if it ran in a Kafka transaction. Every TXN does, and a SEND or a POLL may."""
        self.uncommitted = bytearray()  # 1: its polls read at read_uncommitted
        self.processes = array("i")
        self.invoked = array("q")
        """By operation: the line of its invocation. `completed` has the line of its completion."""
        self.completed = array("q")
        self.began_ns = array("q")
        """By operation: the time of its invocation, or UNKNOWN. `ended_ns` has the time of its completion."""
        self.ended_ns = array("q")
        self.rebalanced: dict[int, frozenset[int]] = {}
        """By operation: the keys that a rebalance assigned or revoked while it ran."""
        # what operations sent
        self.first_write = array("q", [0])
        """By operation: the index of its first row in `write_value` and `write_offset`. Its rows end where those of the
        next operation begin, so there is one more entry than there are operations."""
        self.write_value = array("i")
        self.write_offset = array("q")
        # what operations read
        self.first_run = array("q", [0])
        """By operation: the index of its first run, in the same way. A *run* is all that one operation read from one
        key."""
        self.run_key = array("i")
        """By run: the id of its key."""
        self.run_start = array("q", [0])
        """By run: the index of its first row in `read_value` and `read_offset`, in the same way."""
        self.read_value = array("i")
        self.read_offset = array("q")
        # everything that is neither a send nor a poll
        self.moves: list[Move] = []
        self.commits: list[Commit] = []
        self.fetched: list[Fetched] = []
        self.ends: list[EndSeen] = []
        self.owned: list[Owned] = []
        self.causes: dict[str, int] = {}
        """How many operations ended with each error, by their type and the text of the error."""
        self.final_line = 0  # line where the final phase begins; 0: none was marked
        self.final_keys: set[int] = set()  # keys that a client read from the beginning in the final phase
        self.transactional_keys: set[int] = set()
        """The ids of the keys to which a transaction has sent, and whose offsets may therefore have gaps."""

    # -- numbering ---------------------------------------------------------------------------------------------------

    def key(self, name: object) -> int:
        """Return the number that stands for a partition (a "key" of the history), and assign one if the key is new. An
        int key and its decimal text are the same key."""
        text = str(name)
        key_id = self.key_ids.get(text)
        if key_id is None:
            key_id = self.key_ids[text] = len(self.key_names)
            self.key_names.append(text)
            self.ids_by_value.append({})
        return key_id

    def value(self, key_id: int, value: Value) -> int:
        """Return the number that stands for a value of the key `key_id`, and assign one if the value is new."""
        known = self.ids_by_value[key_id]
        value_id = known.get(value)
        if value_id is None:
            value_id = known[value] = len(self.values)
            self.values.append(value)
            self.value_key.append(key_id)
            self.value_line.append(0)
            self.value_writer.append(UNKNOWN)
        return value_id

    # -- reading back ------------------------------------------------------------------------------------------------

    @property
    def ops(self) -> int:
        """The number of operations."""
        return len(self.types)

    def writes(self, op: int) -> array[int]:
        """Return the ids of the values that the operation sent, in order."""
        return self.write_value[self.first_write[op] : self.first_write[op + 1]]

    def write_offsets(self, op: int) -> array[int]:
        """Return the acknowledged offset of each of these values, or UNKNOWN."""
        return self.write_offset[self.first_write[op] : self.first_write[op + 1]]

    def reads(self, op: int) -> array[int]:
        """Return the numbers of all values that the operation read, grouped by key."""
        first, last = self.first_run[op], self.first_run[op + 1]
        return self.read_value[self.run_start[first] : self.run_start[last]]

    def read_offsets(self, op: int) -> array[int]:
        first, last = self.first_run[op], self.first_run[op + 1]
        return self.read_offset[self.run_start[first] : self.run_start[last]]

    def runs(self, op: int) -> Iterator[tuple[int, int, int]]:
        """Yield (key, start, end) for each key that the operation read. `start` and `end` are indexes into `read_value`
        and `read_offset`."""
        for run in range(self.first_run[op], self.first_run[op + 1]):
            yield self.run_key[run], self.run_start[run], self.run_start[run + 1]

    # -- texts for reports -------------------------------------------------------------------------------------------

    def op_text(self, op: int) -> str:
        kind, type_ = kind_names[self.kinds[op]], type_names[self.types[op]]
        return f"{type_} {kind} of process {self.process_names[self.processes[op]]} ({self.lines_text(op)})"

    def lines_text(self, op: int) -> str:
        began, ended = self.invoked[op], self.completed[op]
        return f"line {began}, never completed" if ended > self.entries else f"lines {began}-{ended}"

    def op_lines(self, *ops: int) -> tuple[int, ...]:
        """Return the sorted line numbers in the history at which these operations were invoked and completed. An
        operation that never completed has only the line of its invocation."""
        lines = {line for op in ops for line in (self.invoked[op], self.completed[op])}
        return tuple(sorted(line for line in lines if line <= self.entries))
