"""The reader validates the entries of a history, and stores them in the columns of a `History`.

Invariant: every row of these columns is one whole operation.  A malformed entry is rejected with its line number; its
meaning is never guessed.

An entry is a mapping as JSON gives it; lists may be tuples.  `type` is invoke, ok, fail or info; `process` any name.

    f                       value
    config                  {"complete": false, "gapless": true, ...}   before the first operation; see terms.py
    final                   the final phase begins here (one line; no process, no completion)
    assign, subscribe       [k..]                with "seek_to_beginning": true: the keys are read from the beginning
    seek                    {k: offset}
    send, poll, txn         [mop..]    sends only, polls only, both
        mop invoked         ["send", k, v] or ["send", k, v, fields]      ["poll"]
        mop completed       ["send", k, [offset or null, v]]              ["poll", {k: [[offset, v] or
                                                                                        [offset, v, fields]..]}]
        op fields           "txn": true, "isolation": "read_committed" or "read_uncommitted",
                            "rebalance_log": [{"keys": [k..], "event"?, "group"?, "generation"?, "member"?,
                                               "protocol"?}..]
                            "offsets": {"value": {k: offset}, "group", "generation"?, "member"?, "protocol"?, "type"?}
    commit                  {k: offset}          with "group", "generation"?, "member"?, "protocol"?
    fetch-offsets           {k: offset or null}  with "group"
    end-offsets             {k: end or [end, leader epoch]}               with "isolation"?
    crash                   the client is discarded; always info
    share-...               see shares.py
    debug-topic-partitions  ignored

An operation is two entries, the invocation and the completion; one that never completes counts as info.  A completion
without a value repeats its invocation's.  After an info completion the process id is retired: a client that goes on
needs a new one, or a poll after it would be compared with the wrong position.  Entries of the process `nemesis` are
ignored.  `time` is integer nanoseconds and optional; `error` on a completion is counted by its text.  `member` names
who owns keys (the instance id of a static member), `protocol: "consumer"` marks KIP-848 groups, `event` is assigned
(the default), revoked or lost.  `offsets` are the offsets that an operation commits.  They have a `type` of their own
if the commit ended differently from the rest of the operation.  A group that was removed begins at generation 1 again,
so a generation may come with an `incarnation` (default 0) that counts these removals.
Values are integers or strings, unique per key; an int key and its decimal text are the same key.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from odradek.sim.history.columns import (
    FAIL,
    INFO,
    OK,
    POLL,
    SEND,
    TXN,
    UNKNOWN,
    ChangedFields,
    Commit,
    EndSeen,
    Fetched,
    History,
    Move,
    Owned,
)
from odradek.sim.history.shares import PREFIX as SHARE_PREFIX
from odradek.sim.history.terms import Terms, stated

TYPES = {"ok": OK, "fail": FAIL, "info": INFO}
KINDS = {"send": SEND, "poll": POLL, "txn": TXN}
OTHERS = ("assign", "subscribe", "seek", "crash", "commit", "fetch-offsets", "end-offsets", "debug-topic-partitions")
NEVER = 2**62
"""The line number that stands for the completion of an operation that never completed."""


class Malformed(ValueError):
    """The file is not a history; nothing can be said about what it records."""

    def __init__(self, line: int, why: str) -> None:
        super().__init__(f"line {line}: {why}")
        self.line = line


MALFORMED_ERRORS = (TypeError, ValueError, KeyError, IndexError, AttributeError, OverflowError)
"""The exceptions that a malformed entry raises."""


def _malformed(line: int, why: Exception) -> Malformed:
    return Malformed(line, f"not an entry of a history ({type(why).__name__}: {why})")


class Pending(NamedTuple):
    line: int
    f: str
    entry: Mapping[str, Any]
    writes: list[int]  # value numbers, in order


class Reader:
    """A reader builds a `History`. Pass each entry to `add`, then take the result from `finish`."""

    def __init__(self, terms: Terms) -> None:
        self.terms = terms
        self.history = History()
        self.pending: dict[Any, Pending] = {}
        self.retired: dict[Any, int] = {}
        self.process_ids: dict[Any, int] = {}
        self.late_fields: list[tuple[int, int, str]] = []  # read before its sender was seen

    def add(self, entry: Mapping[str, Any]) -> None:
        """Add the next entry to the history. Raises Malformed, after which the history must not be used."""
        self.history.entries += 1
        try:
            self._add(entry)
        except Malformed:
            raise
        except MALFORMED_ERRORS as why:
            raise _malformed(self.history.entries, why) from why

    def finish(self) -> History:
        """Return the history after the last entry was added. Operations that are still pending get the type "info":
        their outcome is unknown."""
        for process, pending in sorted(self.pending.items(), key=lambda item: item[1].line):
            try:
                self._complete(process, pending, {"type": "info"}, INFO, NEVER)
            except MALFORMED_ERRORS as why:
                raise _malformed(pending.line, why) from why
        self.pending.clear()
        try:
            self.history.shares.finish()
        except MALFORMED_ERRORS as why:
            raise _malformed(self.history.entries, why) from why
        for value_id, op, read in self.late_fields:
            self._compare_fields(value_id, op, read)
        return self.history

    # -- one entry ---------------------------------------------------------------------------------------------------

    def _add(self, entry: Mapping[str, Any]) -> None:
        line, f = self.history.entries, entry["f"]
        if f == "config":
            if self.history.ops or self.pending:
                raise Malformed(line, "config must come before the first operation")
            self.terms = stated(self.terms, entry["value"])
            return
        process = entry.get("process")
        if process == "nemesis":
            return
        if f.startswith(SHARE_PREFIX):
            self.history.shares.add(line, entry)
            return
        if f == "final":
            self.history.final_line = self.history.final_line or line
            return
        if process is None or (f not in KINDS and f not in OTHERS):
            raise Malformed(line, f"an operation needs a process and a known f, not process {process!r} and f {f!r}")
        if entry["type"] == "invoke":
            self._invoke(process, entry, line)
            return
        pending = self.pending.pop(process, None)
        if pending is None or pending.f != f:
            raise Malformed(line, f"process {process!r} completes {f!r} but had invoked {pending and pending.f!r}")
        type_ = TYPES[entry["type"]]
        if type_ == INFO:
            self.retired[process] = line
        if type_ != OK and entry.get("error") is not None:
            cause = f"{entry['type']}: {entry['error']}"
            self.history.causes[cause] = self.history.causes.get(cause, 0) + 1
        self._complete(process, pending, entry, type_, line)

    def _invoke(self, process: Any, entry: Mapping[str, Any], line: int) -> None:
        if process in self.pending:
            since = self.pending[process].line
            raise Malformed(line, f"process {process!r} already has an operation since line {since}")
        if process in self.retired:
            raise Malformed(
                line,
                f"process {process!r} went on after its info completion at line {self.retired[process]}: "
                "a client that goes on needs a new process id",
            )
        f = entry["f"]
        writes: list[int] = []
        if f in KINDS:
            for mop in entry["value"]:
                if mop[0] not in {"send", "poll"} or (f != "txn" and mop[0] != f):
                    raise Malformed(line, f"{f} cannot hold {mop[0]!r}")
                if mop[0] == "send":
                    writes.append(self._declare(mop, line))
        self.pending[process] = Pending(line, f, entry, writes)

    def _declare(self, mop: Any, line: int) -> int:
        history, value = self.history, mop[2]
        if not isinstance(value, int | str) or isinstance(value, bool):
            raise Malformed(line, f"a value is an integer or a string, not {value!r}")
        value_id = history.value(history.key(mop[1]), value)
        if history.value_line[value_id]:
            first = history.value_line[value_id]
            raise Malformed(line, f"value {value!r} was sent to key {mop[1]!r} at line {first} too: values are unique")
        history.value_line[value_id] = line
        if len(mop) > 3:
            history.fields[value_id] = canonical(mop[3])
        return value_id

    # -- completions -------------------------------------------------------------------------------------------------

    def _complete(self, process: Any, pending: Pending, entry: Mapping[str, Any], type_: int, line: int) -> None:
        number = self.process_ids.get(process)
        if number is None:
            number = self.process_ids[process] = len(self.process_ids)
            self.history.process_names.append(str(process))
        f = pending.f
        if f in KINDS:
            self._operation(number, pending, entry, type_, line)
        elif f in {"assign", "subscribe", "seek"}:
            self._move(number, pending, type_, line)
        elif f == "commit":
            self._commit(merged(pending, entry), pending, type_, line, str(process))
        elif f == "fetch-offsets" and type_ == OK:
            group = str(merged(pending, entry)["group"])
            for key, offset in entry["value"].items():
                fetched_offset = None if offset is None or offset < 0 else int(offset)
                self.history.fetched.append(Fetched(group, self.history.key(key), fetched_offset, pending.line, line))
        elif f == "end-offsets" and type_ == OK:
            stable = merged(pending, entry).get("isolation") == "read_committed"
            for key, seen in entry["value"].items():
                end, epoch = (seen, None) if isinstance(seen, int) else (seen[0], seen[1])
                self.history.ends.append(EndSeen(self.history.key(key), end, epoch, stable, pending.line, line))

    def _operation(self, process: int, pending: Pending, entry: Mapping[str, Any], type_: int, line: int) -> None:
        history, op, kind = self.history, self.history.ops, KINDS[pending.f]
        transactional = kind == TXN or bool(entry.get("txn", pending.entry.get("txn", self.terms.transactional)))
        isolation = entry.get("isolation", pending.entry.get("isolation"))
        history.kinds.append(kind)
        history.types.append(type_)
        history.transactional.append(transactional)
        history.uncommitted.append(self.terms.uncommitted if isolation is None else isolation == "read_uncommitted")
        history.processes.append(process)
        history.invoked.append(pending.line)
        history.completed.append(line)
        history.began_ns.append(pending.entry.get("time", UNKNOWN))
        history.ended_ns.append(entry.get("time", UNKNOWN))
        value = entry.get("value")
        polls = self._writes(op, pending, value if value is not None else pending.entry["value"], line)
        self._reads(op, polls, line)
        if transactional:
            history.transactional_keys.update(history.value_key[value_id] for value_id in pending.writes)
        if "rebalance_log" in entry:
            self._rebalances(op, entry["rebalance_log"], line, history.process_names[process])
        offsets = entry.get("offsets", pending.entry.get("offsets"))
        if offsets:
            commit_type = TYPES[offsets["type"]] if "type" in offsets else type_
            self._commit(offsets, pending, commit_type, line, history.process_names[process])

    def _writes(self, op: int, pending: Pending, mops: Any, line: int) -> list[Mapping[Any, Any]]:
        """Store the values that an operation's sends wrote, and return the results of its polls. `mops` are the single
        sends and polls of the operation."""
        history, polls, done = self.history, [], 0
        for mop in mops:
            if mop[0] == "poll":
                if len(mop) > 1 and mop[1]:
                    polls.append(mop[1])
                continue
            offset, value = mop[2] if isinstance(mop[2], list | tuple) else (None, mop[2])
            value_id = history.ids_by_value[history.key(mop[1])].get(value, UNKNOWN)
            if mop[0] != "send" or done == len(pending.writes) or pending.writes[done] != value_id:
                raise Malformed(line, f"{mop!r} completes what line {pending.line} did not invoke")
            done += 1
            history.write_value.append(value_id)
            history.write_offset.append(UNKNOWN if offset is None or offset < 0 else offset)
        if history.types[op] == OK and done != len(pending.writes):
            raise Malformed(line, f"an ok completion must hold every send of line {pending.line}")
        for value_id in pending.writes[done:]:
            history.write_value.append(value_id)
            history.write_offset.append(UNKNOWN)
        for value_id in pending.writes:
            history.value_writer[value_id] = op
        history.first_write.append(len(history.write_value))
        return polls

    def _reads(self, op: int, polls: list[Mapping[Any, Any]], line: int) -> None:
        history = self.history
        by_key: dict[int, list[Any]] = {}
        for poll in polls:
            for name, records in poll.items():
                by_key.setdefault(history.key(name), []).extend(records)
        value_ids, offsets = history.read_value, history.read_offset
        for key_id, records in by_key.items():
            if not records:
                continue
            known = history.ids_by_value[key_id]
            for record in records:
                value_id = known.get(record[1])
                if value_id is None:
                    value_id = history.value(key_id, record[1])
                value_ids.append(value_id)
                offsets.append(record[0])
                if len(record) > 2:
                    self._fields(value_id, op, canonical(record[2]))
            if min(offsets[history.run_start[-1] :]) < 0:
                raise Malformed(line, f"key {history.key_names[key_id]!r} was read at a negative offset")
            history.run_key.append(key_id)
            history.run_start.append(len(value_ids))
        history.first_run.append(len(history.run_key))

    def _fields(self, value_id: int, op: int, read: str) -> None:
        if self.history.value_line[value_id]:
            self._compare_fields(value_id, op, read)
        else:
            self.late_fields.append((value_id, op, read))

    def _compare_fields(self, value_id: int, op: int, read: str) -> None:
        sent = self.history.fields.get(value_id)
        if sent is not None and sent != read:
            self.history.changed_fields.append(ChangedFields(value_id, op, sent, read))

    # -- positions, groups, offsets ----------------------------------------------------------------------------------

    def _move(self, process: int, pending: Pending, type_: int, line: int) -> None:
        history, value = self.history, pending.entry["value"]
        positions: dict[int, int | None]
        if pending.f == "seek":
            positions = {history.key(key): offset for key, offset in value.items()}
        else:
            start = 0 if pending.entry.get("seek_to_beginning") else None
            positions = {history.key(key): start for key in value}
        if history.final_line and pending.line > history.final_line and type_ == OK:
            history.final_keys.update(key_id for key_id, offset in positions.items() if offset == 0)
        history.moves.append(Move(history.ops, line, process, pending.f, type_, positions))

    def _rebalances(self, op: int, log: Iterable[Mapping[str, Any]], line: int, process: str) -> None:
        history, touched = self.history, set[int]()
        for event in log:
            keys = [history.key(key) for key in event["keys"]]
            touched.update(keys)
            generation = event.get("generation")
            if event.get("event", "assigned") == "assigned" and generation is not None and generation >= 0:
                member, group = str(event.get("member", process)), str(event.get("group", ""))
                classic, incarnation = event.get("protocol") != "consumer", int(event.get("incarnation", 0))
                history.owned.extend(
                    Owned(group, generation, key_id, member, line, classic, incarnation) for key_id in keys
                )
        if touched:
            history.rebalanced[op] = frozenset(touched)

    def _commit(self, offsets: Mapping[str, Any], pending: Pending, type_: int, line: int, process: str) -> None:
        group, member = str(offsets["group"]), str(offsets.get("member", process))
        generation = offsets.get("generation")
        generation, classic = -1 if generation is None else generation, offsets.get("protocol") != "consumer"
        incarnation = int(offsets.get("incarnation", 0))
        for key, offset in offsets["value"].items():
            key_id = self.history.key(key)
            commit = Commit(group, key_id, offset, type_, pending.line, line, generation, member, classic, incarnation)
            self.history.commits.append(commit)


def merged(pending: Pending, entry: Mapping[str, Any]) -> dict[str, Any]:
    """An operation as one entry: the fields of the completion, with those of the invocation as defaults."""
    return {**pending.entry, **{name: value for name, value in entry.items() if value is not None}}


def canonical(fields: Any) -> str:
    """Encode fields as JSON with sorted names, so that equal fields give the same text."""
    return json.dumps(fields, sort_keys=True, separators=(",", ":"))
