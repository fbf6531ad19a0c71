"""The book stores a history in columns: every finished operation becomes rows of numbers.

A million entries with millions of reads fit in memory because a read costs twelve bytes: the number of the value and
its offset. A key is a partition. `kid` is the number of a key, and `vid` the number of a value under one key; values of
two keys never share a number.

Invariant: operations are numbered in the order of their completion, and that number indexes every column of operations.
"""

from array import array
from collections.abc import Iterator
from typing import NamedTuple

from odradek.sim.history.shares import ShareBook

type_names = ("ok", "fail", "info")
OK, FAIL, INFO = range(3)
kind_names = ("send", "poll", "txn")
SEND, POLL, TXN = range(3)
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
    epoch: int | None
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


class OddFields(NamedTuple):
    """A record whose timestamp, headers or key bytes were read differently from how they were sent (canonical JSON of
    both)."""

    vid: int
    op: int
    sent: str
    read: str


class Book:
    """A book holds the operations of one client history as columns of numbers, to save memory. `Reader` fills it once,
    and the checker's rules only read it."""

    __slots__ = (
        "began_ns",
        "causes",
        "commits",
        "completed",
        "ended_ns",
        "ends",
        "entries",
        "fetched",
        "fields",
        "final_keys",
        "final_line",
        "invoked",
        "key_ids",
        "key_names",
        "kinds",
        "moves",
        "odd_fields",
        "owned",
        "process_names",
        "processes",
        "read_offset",
        "read_vid",
        "rebalanced",
        "run_end",
        "run_key",
        "run_of_op",
        "shares",
        "transactional",
        "transactional_keys",
        "types",
        "uncommitted",
        "value_ids",
        "value_key",
        "value_line",
        "value_writer",
        "values",
        "write_of_op",
        "write_offset",
        "write_vid",
    )  # fmt: skip

    def __init__(self) -> None:
        self.shares = ShareBook()
        self.entries = 0
        # keys and values
        self.key_ids: dict[str, int] = {}
        self.key_names: list[str] = []
        self.value_ids: list[dict[Value, int]] = []  # per key
        self.values: list[Value] = []
        self.value_key = array("i")
        self.value_line = array("q")  # line of the send's invocation; 0: never sent
        self.value_writer = array("i")  # operation that sent it, or UNKNOWN
        self.fields: dict[int, str] = {}
        self.odd_fields: list[OddFields] = []
        # processes
        self.process_names: list[str] = []
        # operations
        self.kinds = bytearray()
        self.types = bytearray()
        self.transactional = bytearray()
        self.uncommitted = bytearray()  # 1: its polls read at read_uncommitted
        self.processes = array("i")
        self.invoked = array("q")  # line
        self.completed = array("q")  # line
        self.began_ns = array("q")
        self.ended_ns = array("q")
        self.rebalanced: dict[int, frozenset[int]] = {}
        # what operations wrote: op → [write_of_op[op], write_of_op[op + 1])
        self.write_of_op = array("q", [0])
        self.write_vid = array("i")
        self.write_offset = array("q")
        # what operations read: op → runs of one key each → [run_end[run - 1], run_end[run])
        self.run_of_op = array("q", [0])
        self.run_key = array("i")
        self.run_end = array("q", [0])  # run → end, shifted by one: run_end[run] is where run starts
        self.read_vid = array("i")
        self.read_offset = array("q")
        # everything that is neither a send nor a poll
        self.moves: list[Move] = []
        self.commits: list[Commit] = []
        self.fetched: list[Fetched] = []
        self.ends: list[EndSeen] = []
        self.owned: list[Owned] = []
        self.causes: dict[str, int] = {}
        self.final_line = 0  # line where the final phase begins; 0: none was marked
        self.final_keys: set[int] = set()  # keys that a client read from the beginning in the final phase
        self.transactional_keys: set[int] = set()

    # -- numbering ---------------------------------------------------------------------------------------------------

    def key(self, name: object) -> int:
        """Return the number that stands for a partition (a "key" of the history), and assign one if the key is new. An
        int key and its decimal text are the same key."""
        text = str(name)
        kid = self.key_ids.get(text)
        if kid is None:
            kid = self.key_ids[text] = len(self.key_names)
            self.key_names.append(text)
            self.value_ids.append({})
        return kid

    def value(self, kid: int, value: Value) -> int:
        """Return the number that stands for a value of the key `kid`, and assign one if the value is new."""
        known = self.value_ids[kid]
        vid = known.get(value)
        if vid is None:
            vid = known[value] = len(self.values)
            self.values.append(value)
            self.value_key.append(kid)
            self.value_line.append(0)
            self.value_writer.append(UNKNOWN)
        return vid

    # -- reading back ------------------------------------------------------------------------------------------------

    @property
    def ops(self) -> int:
        return len(self.types)

    def writes(self, op: int) -> "array[int]":
        return self.write_vid[self.write_of_op[op] : self.write_of_op[op + 1]]

    def write_offsets(self, op: int) -> "array[int]":
        return self.write_offset[self.write_of_op[op] : self.write_of_op[op + 1]]

    def reads(self, op: int) -> "array[int]":
        """Return the numbers of all values that the operation read, grouped by key."""
        first, last = self.run_of_op[op], self.run_of_op[op + 1]
        return self.read_vid[self.run_end[first] : self.run_end[last]]

    def read_offsets(self, op: int) -> "array[int]":
        first, last = self.run_of_op[op], self.run_of_op[op + 1]
        return self.read_offset[self.run_end[first] : self.run_end[last]]

    def runs(self, op: int) -> Iterator[tuple[int, int, int]]:
        """Yield (key, start, end) for each key that the operation read. `start` and `end` are indexes into `read_vid`
        and `read_offset`."""
        for run in range(self.run_of_op[op], self.run_of_op[op + 1]):
            yield self.run_key[run], self.run_end[run], self.run_end[run + 1]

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
